# Makes the current directory the context of an image with this machine's PostgreSQL, whose data is in a volume.
set -euo pipefail
programs=$(ls -d /usr/lib/postgresql/* | head -n 1)
files=("$programs"/bin/{postgres,initdb,pg_ctl,psql} "$programs"/lib/{plpgsql,dict_snowball}.so)
mkdir root
# shellcheck disable=SC2046 # each library is a word
cp -L --parents "${files[@]}" $(ldd "${files[@]}" | grep -o '/[^ ]* (' | cut -d ' ' -f 1 | sort -u) /bin/busybox root
cp -rL --parents "${programs/lib/share}"/{*.*,extension/plpgsql*,timezonesets,tsearch_data} /usr/share/zoneinfo/UTC root
cat >root/start <<END
[ -d /srv/data ] || $programs/bin/initdb --no-sync --wal-segsize=1 /srv/data
rm -f /srv/data/postmaster.pid
$programs/bin/pg_ctl -D /srv/data -o '-k /srv -c jit=off' start && exec httpd -f -p 8080 -h /app
END
cat >Dockerfile <<END
FROM scratch
COPY root /
COPY store /app/
COPY cgi-bin /app/cgi-bin
RUN ["/bin/busybox", "sh", "-c", "/bin/busybox --install /bin; mkdir -p /etc /srv; chown 999 /srv; echo db:x:999:999::/srv:/bin/sh >/etc/passwd"]
USER db
EXPOSE 8080
CMD ["sh", "/start"]
END
