manifest: {format: 1}

recipe:
  name: mediawiki
  version: "1.43"   # Debian 13's series
  reviewed: "2026-12-30"
  supported_until: "2027-12-31"
  title: MediaWiki
  description: A private wiki, with the software behind Wikipedia
  questions:
    - {name: SITE_NAME, prompt: The wiki's name, default: Wiki}
    - {name: ADMIN_USER, prompt: The administrator's user name, default: admin}
    - {name: ADMIN_PASSWORD, prompt: The administrator's password (at least 10 characters), password: true}
  first_steps: |
    Sign in at ${URL} as ${ADMIN_USER}, and add users on the page Special:CreateAccount.
    Only users can read and edit. For email and other options, put lines of LocalSettings.php in the setting EXTRA_CONFIG.

application:
  name: mediawiki
  backup_first: true
  # Before 1.43.12, anyone can read a private wiki (CVE-2026-132736).
  tools: {php: "8.4", mediawiki: "~1.43.12"}
  keep: [uploads/]
  secrets: {SECRET_KEY: "hex:64"}
  env: {PUBLIC_URL: "${{app.url}}", MW_CONFIG_FILE: /app/LocalSettings.php}
  files:
    LocalSettings.php: |
      <?php
      [$wgSitename, $wgServer, $wgSecretKey] = array_map('getenv', ['SITE_NAME', 'PUBLIC_URL', 'SECRET_KEY']);
      [$wgDBserver, $wgDBname, $wgDBuser, $wgDBpassword] = array_map('getenv', ['DB_HOST', 'DB_NAME', 'DB_USER', 'DB_PASSWORD']);
      $wgScriptPath = '';
      $wgMetaNamespace = 'Project';   # otherwise a new SITE_NAME would break links
      $wgCacheDirectory = '/tmp/mediawiki';
      [$wgDBerrorLog, $wgDebugLogGroups] = ['php://stderr', ['exception' => 'php://stderr']];
      $wgPingback = false;
      foreach (['read', 'edit', 'createaccount'] as $right) $wgGroupPermissions['*'][$right] = false;
      # Uploads are as private as the pages.
      [$wgEnableUploads, $wgUploadDirectory, $wgUploadPath] = [true, __DIR__ . '/uploads', '/img_auth.php'];
      [$wgExtensionDirectory, $wgExtensionAssetsPath] = ["$IP/extensions-core", '/extensions-core'];
      wfLoadSkin('Vector');
      wfLoadExtensions(['Cite', 'ParserFunctions', 'WikiEditor']);
      eval((string) getenv('EXTRA_CONFIG'));
  prepare:
    commands:
      - plugin: paasmaker.prepare.shell
        parameters:
          commands:
            - |
              # Only these scripts and the assets are public, so the installer cannot be reached.
              mkdir public
              : "${MEDIAWIKI_HOME:?this recipe needs a cluster that fetches toolchains}"
              for script in index api load rest img_auth thumb opensearch_desc; do
                echo "<?php require '$MEDIAWIKI_HOME/$script.php';" > "public/$script.php"
              done
              tar -C "$MEDIAWIKI_HOME" -ch --exclude='*.php' --exclude=i18n resources skins extensions-core | tar -C public -x
  release:
    commands:
      - cd "$MEDIAWIKI_HOME/maintenance"
      - |
        # The installer creates the tables and then the administrator. It refuses to run if it finds settings.
        users=$(php -r 'mysqli_report(MYSQLI_REPORT_OFF);
          $db = mysqli_connect(...array_map("getenv", ["DB_HOST", "DB_USER", "DB_PASSWORD", "DB_NAME"])) or exit(1);
          echo $db->query("SELECT 1 FROM user_groups")->num_rows ?? 0;')
        if [ "$users" = 0 ]; then
          printenv ADMIN_PASSWORD > /tmp/admin-password
          printenv DB_PASSWORD > /tmp/db-password
          MW_CONFIG_FILE= php run.php install --confpath /tmp --passfile /tmp/admin-password --dbpassfile /tmp/db-password \
            --dbserver "$DB_HOST" --dbname "$DB_NAME" --dbuser "$DB_USER" --server "$PUBLIC_URL" -- Wiki "$ADMIN_USER"
        fi
      - php run.php update --quick --quiet

instances:
  - name: web
    # MediaWiki runs its background jobs after requests.
    runtime: {plugin: paasmaker.runtime.php, version: latest, parameters: {document_root: public, start_timeout: 60}}
    health: {path: /index.php, interval: 15s, timeout: 10s}

services:
  - name: db
    plugin: paasmaker.service.mysql
    env: {DB_HOST: "{hostname}:{port}", DB_NAME: "{database}", DB_USER: "{username}", DB_PASSWORD: "{password}"}
