#@ secret TOKEN=sesame
FROM base
COPY version .
RUN --mount=type=secret,id=TOKEN,env=KEY echo "$KEY" >during
RUN echo "${KEY-unset}" >after
