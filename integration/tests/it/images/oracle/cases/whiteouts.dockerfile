FROM base
RUN mkdir -p removed/sub folder && touch removed/sub/file folder/inner gone file back
COPY version .
RUN rm -r removed gone folder file back /etc/group && cp version folder && mkdir file
RUN cp version back
