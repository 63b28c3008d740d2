#@ first mkdir src; touch src/{general,specific}; echo src/general >.dockerignore; echo src/specific >Dockerfile.dockerignore
#@ second rm Dockerfile.dockerignore
FROM base
COPY src .
