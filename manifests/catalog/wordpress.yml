manifest: {format: 1}

recipe:
  name: wordpress
  version: "6.8"   # Debian 13's series, from which WordPress updates itself
  reviewed: "2026-12-30"
  supported_until: "2028-08-09"
  title: WordPress
  description: Websites and blogs
  questions:
    - {name: ADMIN_USER, prompt: The administrator's user name, default: admin}
    - {name: ADMIN_EMAIL, prompt: The administrator's email address}
    - {name: ADMIN_PASSWORD, prompt: The administrator's password, password: true}
  first_steps: |
    The site is at ${URL}. Sign in on its page /wp-admin/ as ${ADMIN_USER}, and name it under Settings.
    Only users can comment until you change that. To send email, set the variable SMTP_URL.
    WordPress applies its security updates itself. For plugins that need a newer version, see Dashboard, Updates.

application:
  name: wordpress
  backup_first: true
  tools: {php: "8.4", wordpress: "~6.8.13"}
  # The site has its own WordPress, so that it can update that. Earlier recipes kept only public/wp-content.
  keep: [site/, public/wp-content/]
  secrets: {SECRET_KEY: "hex:64"}
  env: {PUBLIC_URL: "${{app.url}}"}
  files:
    wp-config.php: |
      <?php
      foreach (['DB_HOST', 'DB_NAME', 'DB_USER', 'DB_PASSWORD'] as $name) define($name, getenv($name));
      foreach (['AUTH', 'SECURE_AUTH', 'LOGGED_IN', 'NONCE'] as $use) {
          foreach (["{$use}_KEY", "{$use}_SALT"] as $name) define($name, hash_hmac('sha256', $name, getenv('SECRET_KEY')));
      }
      define('DB_CHARSET', 'utf8mb4');
      define('WP_HOME', getenv('PUBLIC_URL'));
      define('WP_SITEURL', WP_HOME);
      define('DISABLE_WP_CRON', true);
      define('FS_METHOD', 'direct');
      define('WP_AUTO_UPDATE_CORE', 'minor');
      // Not even an empty database offers an installer. Each update brings its pages back.
      if (preg_match('~/wp-admin/(install|setup-config)\.php$~', $_SERVER['SCRIPT_FILENAME'] ?? '')) {
          http_response_code(404);
          exit;
      }
      // The cron is skipped while the site sleeps, so a visit publishes the posts that have become due.
      $GLOBALS['wp_filter']['wp_loaded'][10][] = ['accepted_args' => 0, 'function' => function () {
          if (wp_doing_cron() || wp_installing()) return;
          foreach (wp_get_ready_cron_jobs() as $time => $hooks) {
              foreach ($hooks['publish_future_post'] ?? [] as $job) {
                  // Only one of several simultaneous visits succeeds in removing the job.
                  if (wp_unschedule_event($time, 'publish_future_post', $job['args'])) do_action_ref_array('publish_future_post', $job['args']);
              }
          }
      }];
      $table_prefix = 'wp_';
      require_once ABSPATH . 'wp-settings.php';
    release.php: |
      <?php
      define('WP_INSTALLING', true);
      function wp_new_blog_notification() {}   // there is no mail server yet
      require 'site/wp-load.php';
      require ABSPATH . 'wp-admin/includes/upgrade.php';
      add_filter('pre_http_request', fn() => new WP_Error('offline', 'The site is not running yet.'));
      if (!is_blog_installed() || !get_users(['number' => 1])) {
          [$user, $email] = [getenv('ADMIN_USER'), getenv('ADMIN_EMAIL')];
          if (!validate_username($user) || !is_email($email)) throw new Exception('ADMIN_USER or ADMIN_EMAIL is not valid');
          // The login form trims passwords and escapes their quotes before it compares them.
          wp_install('My site', $user, $email, true, '', wp_slash(trim(getenv('ADMIN_PASSWORD'))));
          update_option('permalink_structure', '/%postname%/');
          // Visitors cannot write, and neither Gravatar nor Ping-O-Matic learns about them or about posts.
          $options = ['comment_registration' => 1, 'default_ping_status' => 'closed', 'show_avatars' => 0, 'ping_sites' => ''];
          foreach ($options as $name => $value) update_option($name, $value);
          $wpdb->query("UPDATE $wpdb->posts SET ping_status = 'closed'");
      }
      wp_upgrade();
    install-core: |
      #!/bin/bash -e
      # Copies the package's WordPress to the site, unless that has the same or a newer one.
      version() { sed -n "s/^\$wp_version = '\(.*\)';/\1/p" "$1/wp-includes/version.php" 2> /dev/null || true; }
      if [ -e site/.installed ]; then
        # After a rollback, an earlier recipe's release may have got more files.
        find public/wp-content -newer site/.installed ! -type d -printf 'wp-content/%P\0' |
          tar -C public -c --null -T - | tar -C site -x --skip-old-files
        touch site/.installed
        if printf '%s\n' "$(version core)" "$(version site)" | sort -CV; then exit; fi
      else
        cp -a public/wp-content site
      fi
      tar -C core -c --exclude=./wp-content . | tar -C site -x
      tar -C core -c wp-content | tar -C site -x --skip-old-files
      touch site/.installed
  prepare:
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - ': "${WORDPRESS_HOME:?this recipe needs a cluster that fetches toolchains}"'
            - mkdir core
            - tar -C "$WORDPRESS_HOME" -ch --exclude={wp-config.php,setup-config.php,.htaccess} . | tar -C core -x
  release: {commands: [./install-core, php release.php]}

instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.php, version: latest, parameters: {document_root: site, start_timeout: 60}}
    health: {path: /wp-login.php, interval: 15s, timeout: 10s}
    crons: [{name: scheduled-tasks, runspec: "*/5 * * * *", uri: /wp-cron.php, timeout: 10m, wake: false}]

services:
  - name: db
    plugin: paasmaker.service.mysql
    env: {DB_HOST: "{hostname}:{port}", DB_NAME: "{database}", DB_USER: "{username}", DB_PASSWORD: "{password}"}
