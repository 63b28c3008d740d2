FROM base AS seed
RUN echo seeded >file
FROM base
COPY version .
RUN --mount=type=cache,id=owned,target=/a,uid=1000,gid=50,mode=0750,sharing=private stat -c '%a %u:%g' /a >owner
RUN --mount=type=cache,id=named,target=/b cp version /b
RUN --mount=type=cache,id=named,target=/c,ro cp /c/version shared; touch /c/new || touch read-only
RUN --mount=type=cache,target=/d,from=seed,source=/out cp /d/file .
