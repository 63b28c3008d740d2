#@ first mkdir -p logs src/deep; touch logs/today {a,keep,src/b}.md src/deep/{c.tmp,d.py} .hidden
#@ first printf '%s\n' '# comment' /logs/ '*.md' '!keep.md' '**/*.tmp' Dockerfile .dockerignore manifest.yml >.dockerignore
#@ second echo src/deep >>.dockerignore
FROM base
COPY . .
