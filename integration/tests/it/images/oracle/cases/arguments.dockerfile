#@ argument COLOR=dark "blue", $5=a
#@ argument EMPTY=
#@ argument SHADOWED=argument
#@ variable SIZE=large
#@ variable UNDECLARED=hidden
FROM base
ARG COLOR=red EMPTY=full \
    SIZE=small SHAPE=round
ARG SHADOWED
ENV SHADOWED=variable KEPT=$SIZE
COPY version .
RUN echo "$COLOR|$EMPTY|$SIZE|$SHAPE|$SHADOWED|${UNDECLARED-unset}" >values
