FROM base
ENV PART=second
WORKDIR first
WORKDIR ../$PART
RUN pwd >here && cd /tmp
USER app
WORKDIR /srv/owned
COPY version .
