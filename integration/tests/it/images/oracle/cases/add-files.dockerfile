#@ first mkdir folder; echo inner >folder/inner
FROM base
ADD --chown=app:staff --chmod=640 version owned
ADD ["folder", "with space/"]
ADD --link version /linked/
