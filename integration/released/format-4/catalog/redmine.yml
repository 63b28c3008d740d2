manifest: {format: 1}

recipe:
  name: redmine
  version: &version "5.0"   # Debian 12's series; each build gets its latest security update
  description: Project management with issues, time tracking and wikis
  questions:
    - {name: ADMIN_USER, prompt: The administrator's user name, default: admin}
    - {name: ADMIN_EMAIL, prompt: The administrator's email address}
    - {name: ADMIN_PASSWORD, prompt: The administrator's password (at least 8 characters), password: true}
  first_steps: |
    Sign in at ${URL} as ${ADMIN_USER}, create a project, and add users under Administration.
    For email and other options, put the text of a configuration.yml in the setting EXTRA_CONFIG.

application:
  name: redmine
  backup_first: true
  # dbconfig-no-thanks keeps the package from setting up a database of its own.
  apt: [redmine, redmine-pgsql, dbconfig-no-thanks, puma]
  keep: [files/]
  secrets: {SECRET_KEY_BASE: "hex:128"}
  # Rails would take a variable called VERSION as the migration to go to.
  env: {REDMINE_VERSION: *version, PUBLIC_URL: "${{app.url}}", RAILS_ENV: production, RAILS_LOG_TO_STDOUT: "1", LANG: C.UTF-8}
  prepare:
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - |
              found=$(sed -nE 's/^ *(MAJOR|MINOR) *= *([0-9]+).*/\2/p' /usr/share/redmine/lib/redmine/version.rb | paste -sd.)
              [ "$found" = "$REDMINE_VERSION" ] || { echo "This recipe needs Redmine $REDMINE_VERSION, but Debian has $found." >&2; exit 1; }
            # Redmine writes next to its code, so it runs from a copy. Debian's build looks for its data in instances/default.
            - tar -C /usr/share/redmine -ch --exclude=database.yml app bin config config.ru db lib public Gemfile Rakefile | tar -x
            - mkdir -p instances log tmp public/plugin_assets && ln -s .. instances/default
            - |
              echo 'production: {adapter: postgresql}' > config/database.yml   # Rails adds DATABASE_URL
              echo '<%= ENV.fetch("EXTRA_CONFIG", "default: {}") %>' > config/configuration.yml
              printf 'gem "pg"\ngem "puma"\n' > Gemfile.local
              /usr/bin/ruby /usr/bin/bundle install --local --quiet
            - |
              # Links in emails use these settings.
              cat >> config.ru <<'END'
              Setting.protocol, Setting.host_name = ENV.fetch("PUBLIC_URL").split("://")
              END
            - |
              cat > lib/tasks/first_run.rake <<'END'
              # The migrations create the user admin with the password admin.
              task first_run: :environment do
                next if User.default_admin_account_changed?
                [User, EmailAddress, Setting].each(&:reset_column_information)
                User.transaction do
                  User.find_by!(login: "admin").update!(
                    login: ENV["ADMIN_USER"], mail: ENV["ADMIN_EMAIL"], password: ENV["ADMIN_PASSWORD"], must_change_passwd: false)
                  Setting.self_registration = "0"
                  Setting.login_required = "1"
                  Redmine::DefaultData::Loader.load("en") if Redmine::DefaultData::Loader.no_data?
                end
              end
              END
  release:
    commands: [/usr/bin/ruby bin/rake db:migrate SCHEMA=/dev/null VERBOSE=false, /usr/bin/ruby bin/rake first_run]

instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      # Only Debian's Ruby finds Debian's gems.
      parameters: {launch_command: "/usr/bin/ruby /usr/bin/bundle exec puma --bind tcp://0.0.0.0:%(port)d", start_timeout: 120}
    health: {path: /login, interval: 30s, timeout: 10s}
    crons:
      - {name: prune, runspec: "20 4 * * *", command: "/usr/bin/ruby bin/rake redmine:attachments:prune redmine:tokens:prune"}

services:
  - {name: db, plugin: paasmaker.service.postgres}
