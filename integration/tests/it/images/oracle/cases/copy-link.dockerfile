FROM base
RUN mkdir /srv && touch /srv/earlier
COPY --link version /srv/
COPY --link --chown=1000:50 version /owned/
RUN cp /srv/version seen
