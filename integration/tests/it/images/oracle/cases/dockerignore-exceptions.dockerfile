#@ first mkdir -p packages/{a,b}; touch packages/{a,b}/{package.json,index.js}
#@ first printf '%s\n' '*' '!busybox' '!version' '!**/*.json' '!packages/b/*.js' >.dockerignore
FROM base
COPY . .
