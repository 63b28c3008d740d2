#@ first mkdir src; touch src/{shown,ignored}; echo src/ignored >.dockerignore
FROM base
RUN --mount=target=/in ls /in/src >listed; touch /in/new || touch read-only
RUN --mount=target=/in,rw echo changed >/in/version && touch /in/src/new
COPY version src ./
