#@ first mkdir -p src/{private,shared}; touch src/{private,shared}/file; chmod 700 src/private; chmod 775 src/shared
#@ first for mode in 444 600 664 750 755; do install -m $mode version src/$mode; done
#@ second chmod 640 src/600
FROM base
COPY src .
