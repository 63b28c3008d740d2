FROM base
COPY --chmod=+x version script
