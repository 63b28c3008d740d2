#@ target chosen
FROM base AS chosen
COPY version .
FROM chosen
RUN false
