from base
  # An indented comment.
  copy version .
Run echo one \
# A comment inside an instruction.
    '# two' \

    three >joined
ENV LEGACY several words
CMD ['not', 'json']
