FROM base AS parent
RUN mkdir /data /uploads
VOLUME /data
FROM parent
VOLUME ["/uploads", "/missing"]
COPY version .
RUN cp version /data && cp version /uploads && chown -R app /data /uploads
