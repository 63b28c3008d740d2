#@ second sed -i s/pear/plum/ Dockerfile
FROM base
ARG FRUIT=pear.txt
COPY <<expanded <<-'literal' ./
"${FRUIT%.txt}" \$FRUIT
expanded
	$FRUIT
	literal
COPY --chmod=755 --chown=app <<END script
# This is not an instruction:
COPY --chmod=+x --exclude=a b c
END
