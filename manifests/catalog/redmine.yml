manifest: {format: 1}

recipe:
  name: redmine
  version: "6.1"
  reviewed: "2026-12-31"
  supported_until: "2027-06-30"
  untried: true
  title: Redmine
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
  secrets: {SECRET_KEY_BASE: "hex:128"}
  env: {PUBLIC_URL: "${{app.url}}", REDMINE_NO_DB_MIGRATE: "1"}
  release:
    commands: [bundle exec rake db:migrate SCHEMA=/dev/null VERBOSE=false, bundle exec rake first_run]

instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.image
      version: 1
      parameters:
        image: redmine:6.1
        auto_update: true   # the tag gets the security fixes of its series
        user: redmine
        # Earlier recipes kept the directory `files`, which a volume with that name inherits.
        volumes: ["files:/usr/src/redmine/files"]
        contents:
          # Rails adds DATABASE_URL. Redmine's Gemfile looks for a line that begins with `adapter`.
          /usr/src/redmine/config/database.yml: |
            production:
              adapter: postgresql
          /usr/src/redmine/config/configuration.yml: '<%= ENV.fetch("EXTRA_CONFIG", "default: {}") %>'
          /usr/src/redmine/config.ru: |
            require_relative "config/environment"
            # Links in emails use these settings.
            Setting.protocol, Setting.host_name = ENV.fetch("PUBLIC_URL").split("://")
            run Rails.application
          /usr/src/redmine/lib/tasks/first_run.rake: |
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
    health: {path: /login, interval: 30s, timeout: 10s}
    crons:
      - {name: prune, runspec: "20 4 * * *", command: "bundle exec rake redmine:attachments:prune redmine:tokens:prune"}

services:
  - {name: db, plugin: paasmaker.service.postgres}
