FROM base
RUN mkdir -p old/sub && echo inner >old/sub/file && chown -R app old
COPY version old/
RUN mv old new
RUN find . | sort >/seen
