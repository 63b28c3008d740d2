#@ first mkdir src; touch src/.hidden 'src/a b' src/café
FROM base
RUN mkdir -m 700 existing real && ln -s /out/real link
COPY version renamed
COPY version existing
COPY src existing
COPY ["src/a b", "/version", "several files/"]
COPY version link/
COPY version ../above
