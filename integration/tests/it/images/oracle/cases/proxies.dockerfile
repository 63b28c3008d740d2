#@ variable HTTPS_PROXY=http://proxy.invalid:3128
#@ variable no_proxy=localhost,.internal
#@ argument HTTP_PROXY=http://other.invalid:3128
FROM base
COPY version .
RUN echo "$HTTPS_PROXY $HTTP_PROXY $no_proxy" >proxies
