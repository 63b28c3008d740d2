#@ first LC_ALL=C sed -i 's/UMLAUT/\xfc/' Dockerfile
FROM base
# A comment with UMLAUT
RUN echo UMLAUT >by-command
RUN <<END
echo UMLAUT >by-script
END
