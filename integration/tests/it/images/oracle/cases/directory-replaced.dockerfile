FROM base
RUN mkdir -p tree/sub emptied && touch tree/old tree/sub/old emptied/old
COPY version .
RUN rm -r tree emptied && mkdir -p tree/sub emptied && cp version tree/sub
RUN find . | sort >/seen
