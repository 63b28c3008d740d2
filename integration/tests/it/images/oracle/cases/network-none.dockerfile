FROM base
COPY version .
RUN --network=default readlink /proc/self/ns/net >default
RUN --network=none readlink /proc/self/ns/net | cmp -s default || touch separate; \
    ip -o address | grep -v ' lo ' >addresses; rm default
