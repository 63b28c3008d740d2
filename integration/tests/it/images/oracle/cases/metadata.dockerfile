#@ second sed -i s/8080/9090/ Dockerfile
FROM base AS parent
LABEL inherited=yes replaced=old
EXPOSE 53/udp
FROM parent
MAINTAINER The tests
ARG LISTEN=8080
LABEL replaced=new "with space"="port $LISTEN" literal='$LISTEN'
EXPOSE $LISTEN 7000-7002/tcp
STOPSIGNAL SIGQUIT
