#@ first mkdir -p src/folder; for name in removed renamed script file folder/inner; do echo $name >src/$name; done
#@ second cd src; rm -r removed file folder; mv renamed moved; chmod +x script; mkdir file; touch file/inner folder
FROM base
COPY src .
