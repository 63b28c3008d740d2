#@ first mkdir -p tree/sub; cp version tree/sub; ln -s sub/version tree/link; chmod 640 tree/sub/version
#@ first tar -cf plain.tar --owner=:7 --group=:8 tree; gzip -k plain.tar; xz -k plain.tar; echo text >false.tar.gz
#@ second cp version tree/sub; tar -cf plain.tar --owner=:7 --group=:8 tree
# To record this case, Docker needs the program `xz`. Without it, Docker silently copies that archive.
FROM base
ADD plain.tar plain/
ADD plain.tar.gz gzip/
ADD plain.tar.xz xz/
ADD false.tar.gz ./
