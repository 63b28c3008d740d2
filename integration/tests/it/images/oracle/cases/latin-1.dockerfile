#@ first LC_ALL=C sed -i 's/UMLAUT/\xfc/' Dockerfile
FROM base
# Docker accepts UMLAUT in a comment, and refuses it in a command.
COPY version .
