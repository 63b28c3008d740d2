# The second build skips the first step, and still finds its file.
FROM base
RUN --mount=type=cache,target=/store echo fetched >>/store/log
COPY version .
RUN --mount=type=cache,target=/store cat version >>/store/log && cp /store/log .
