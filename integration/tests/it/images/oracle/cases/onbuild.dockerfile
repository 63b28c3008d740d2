FROM base AS parent
ONBUILD COPY version .
ONBUILD RUN cat version >>triggered
FROM parent AS child
FROM child
ONBUILD RUN touch later
