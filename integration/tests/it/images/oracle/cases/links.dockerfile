FROM base
COPY version .
RUN cp version a && ln a b && ln a c && ln -s a relative && ln -s /missing dangling && mkfifo pipe
RUN rm a && ln version later && chown -h app relative
