manifest: {format: 1}

recipe:
  name: wordpress
  version: &version "6.1"   # Debian 12's series; each build gets its latest security update
  description: Websites and blogs
  questions:
    - {name: ADMIN_USER, prompt: The administrator's user name, default: admin}
    - {name: ADMIN_EMAIL, prompt: The administrator's email address}
    - {name: ADMIN_PASSWORD, prompt: The administrator's password, password: true}
  first_steps: |
    The site is at ${URL}. Sign in on its page /wp-admin/ as ${ADMIN_USER}, and name it under Settings.
    Only users can comment until you change that. To send email, install an SMTP plugin.

application:
  name: wordpress
  backup_first: true
  # php and php-fpm keep Debian from choosing Apache's PHP module.
  apt: [wordpress, wordpress-theme-twentytwentythree, php, php-fpm, php-curl, php-mbstring, php-xml, php-zip]
  keep: [public/wp-content/]   # uploads, and the plugins and themes that users install
  secrets: {SECRET_KEY: "hex:64"}
  env: {VERSION: *version, PUBLIC_URL: "${{app.url}}"}
  prepare:
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - cp -rL /usr/share/wordpress public
            - |
              found=$(sed -n "s/^\$wp_version = '\(.*\)';/\1/p" public/wp-includes/version.php)
              [[ $found. == "$VERSION".* ]] || { echo "This recipe needs WordPress $VERSION, but Debian has $found." >&2; exit 1; }
            # Without these pages, not even an empty database offers an installer.
            - rm public/wp-admin/{install,setup-config}.php
            - |
              cat > public/wp-config.php <<'END'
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
              define('WP_AUTO_UPDATE_CORE', false);
              $table_prefix = 'wp_';
              require_once ABSPATH . 'wp-settings.php';
              // An update of WordPress by itself would be lost at the next restart, and its check reports statistics.
              add_filter('map_meta_cap', fn($needed, $action) => $action === 'update_core' ? ['do_not_allow'] : $needed, 10, 2);
              remove_action('admin_init', '_maybe_update_core');
              remove_action('wp_version_check', 'wp_version_check');
              END
            - |
              cat > release.php <<'END'
              <?php
              define('WP_INSTALLING', true);
              function wp_new_blog_notification() {}   // there is no mail server yet
              require 'public/wp-load.php';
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
              END
  release: {commands: [php release.php]}

instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.php, version: "8.2", parameters: {document_root: public, start_timeout: 60}}
    health: {path: /wp-login.php, interval: 15s, timeout: 10s}
    crons: [{name: scheduled-tasks, runspec: "*/5 * * * *", uri: /wp-cron.php}]

services:
  - name: db
    plugin: paasmaker.service.mysql
    env: {DB_HOST: "{hostname}:{port}", DB_NAME: "{database}", DB_USER: "{username}", DB_PASSWORD: "{password}"}
