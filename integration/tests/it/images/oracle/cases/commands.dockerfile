#@ second printf 'ENTRYPOINT exec serve "$PORT"\nCMD ["--quiet", "a b"]\n' >>Dockerfile
FROM base AS parent
CMD ["reset", "by", "the", "entrypoint"]
FROM parent
ENTRYPOINT ["ignored"]
ENTRYPOINT ["serve", "$PORT"]
RUN ["touch", "$HOME", "a b"]
