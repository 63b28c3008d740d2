#@ first mkdir -p src/sub; touch src/sub/file
FROM base
COPY --chmod=0400 version private
COPY --chmod=4755 version set-user-id
COPY --chmod=750 src tree
COPY --chmod=750 version /new/version
