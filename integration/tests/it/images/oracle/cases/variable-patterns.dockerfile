FROM base
ARG FILE=app.min.js
ENV PREFIX=${FILE#*.},${FILE##*.} SUFFIX=${FILE%.*},${FILE%%.*} REPLACED=${FILE/./-},${FILE//./-}
COPY version ${FILE%.js}
