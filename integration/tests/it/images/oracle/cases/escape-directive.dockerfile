# escape=`
FROM base
ENV FOLDER=c:\tools\ `
    LITERAL=`$FOLDER
COPY version `
    .
RUN printf '%s %s' "$FOLDER" `
    "$LITERAL" >values
