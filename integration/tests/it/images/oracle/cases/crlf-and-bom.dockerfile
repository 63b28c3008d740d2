#@ differs /out/document
#@ first mkdir src; touch src/{kept,ignored}; echo src/ignored >.dockerignore
#@ first sed -i '1s/^/\xef\xbb\xbf/; s/$/\r/' Dockerfile .dockerignore
FROM base
ENV FIRST=1 \
    SECOND=2
COPY version src ./
RUN echo $FIRST \
    $SECOND >joined
COPY <<END document
line
END
