#@ first touch a1.txt a22.txt b1.txt 'c[1].txt'
#@ second touch optional.lock
FROM base
COPY a?.txt single/
COPY [ab]1.* missing* class/
COPY c[[]1].txt escaped/
COPY optional* ./
