FROM base AS files
COPY version /made/
FROM base
RUN --mount=type=bind,from=files,src=/made,dst=relative cp relative/version .
