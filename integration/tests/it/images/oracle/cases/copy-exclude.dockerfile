#@ first mkdir src; touch src/{code.py,notes.md}
FROM base
COPY --exclude=*.md version src ./
