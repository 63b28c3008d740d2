#@ first mkdir dist; cp version dist/bundle.js; touch app.jar; printf 'dist/\n*.jar\n' >.gitignore
#@ second cp version dist/bundle.js
FROM base
COPY dist dist
ADD *.jar ./
