#@ second printf 'FROM checked\nHEALTHCHECK NONE\n' >>Dockerfile
FROM base AS checked
HEALTHCHECK --interval=7s --timeout=2s --start-period=1m --start-interval=3s --retries=4 CMD test -d /out || exit 1
