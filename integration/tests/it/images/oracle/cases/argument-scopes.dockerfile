ARG PARENT=base
ARG GLOBAL=global
FROM ${PARENT} AS parent
ARG INHERITED=inherited
RUN echo "${GLOBAL-unset}" >undeclared
FROM parent
ARG GLOBAL
COPY version .
RUN echo "$GLOBAL $INHERITED ${LATER-unset}" >declared
ARG LATER=later
