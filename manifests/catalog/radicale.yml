manifest: {format: 1}

recipe:
  name: radicale
  version: &version "3.9.4"
  reviewed: "2026-12-30"
  supported_until: "2027-06-30"
  title: Radicale
  description: Calendars and contacts, over CalDAV and CardDAV
  questions:
    - {name: ADMIN_USER, prompt: The first user's name, default: admin}
    - {name: ADMIN_PASSWORD, prompt: The first user's password, password: true}
  first_steps: |
    Sign in at ${URL} as ${ADMIN_USER}, and create a calendar or an address book.
    Calendar and contact programs need the same address, name and password.
    To add a user or change a password, run `pm run ${APP} -- python set-password.py NAME`.

application:
  name: radicale
  backup_first: true
  keep: [data/]
  env: {VERSION: *version}
  files:
    radicale.ini: |
      [server]
      type = cheroot
      [auth]
      type = htpasswd
      htpasswd_filename = data/users
      htpasswd_encryption = bcrypt
      # Clients send the password with every request, and bcrypt is slow.
      cache_logins = True
      [rights]
      type = owner_only
      [storage]
      filesystem_folder = data/collections
    # Radicale has no command that manages users.
    set-password.py: |
      import bcrypt, getpass, pathlib, re, sys
      if len(sys.argv) != 2 or not re.fullmatch(r"\w[\w.@-]*", sys.argv[1]):
          sys.exit("expected one user name, made of letters, digits and . @ _ -")
      password = getpass.getpass() if sys.stdin.isatty() else sys.stdin.readline().rstrip("\n")
      if not 0 < len(password.encode()) <= 72:
          sys.exit("the password must have 1 to 72 bytes")
      users, draft = pathlib.Path("data/users"), pathlib.Path("data/users.new")
      hashes = dict(line.split(":", 1) for line in users.read_text().split()) if users.exists() else {}
      hashes[sys.argv[1]] = bcrypt.hashpw(password.encode(), bcrypt.gensalt()).decode()
      draft.write_text("".join(f"{name}:{hashed}\n" for name, hashed in hashes.items()))
      draft.replace(users)
  prepare:
    runtime: {plugin: paasmaker.runtime.python, version: "3.11"}
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - python -m venv .venv
            - .venv/bin/pip install --quiet --disable-pip-version-check "radicale[bcrypt,cheroot]==$VERSION"
  release:
    commands:
      - test -e data/users || printenv ADMIN_PASSWORD | python set-password.py "$ADMIN_USER"

instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.python
      version: "3.11"
      parameters:
        launch_command: python -m radicale --config radicale.ini --hosts 0.0.0.0:%(port)d --logging-level warning
        start_timeout: 60
    health: {path: /.web/, interval: 10s, timeout: 5s}
