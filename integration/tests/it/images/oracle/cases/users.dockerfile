FROM base
USER app
COPY version .
RUN echo $(id -G) $HOME >name; touch /forbidden || true
USER app:staff
RUN echo $(id -G) $HOME >group
USER 4321
RUN echo $(id -G) $HOME >unknown
USER 1000:50
