FROM base AS files
COPY version /made/
FROM base
RUN --mount=type=bind,source=version,target=/in cp /in file
RUN --mount=target=/in cp /in/version context
RUN --mount=from=files,source=/made,target=/in cp /in/version stage
