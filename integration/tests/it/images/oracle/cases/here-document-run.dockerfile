FROM base
COPY version .
RUN <<END
false
cp version continued
END
RUN <<END
#!/bin/awk -f
BEGIN { print "awk" > "interpreter" }
END
RUN cat <<A >expanded && cat <<'B' >literal
$(cat version)
A
$(cat version)
B
