<?php
// Gives a site a stand-in for WordPress's update server, which offers the site's own files as version 6.8.99.
// Installs a plugin from there that the released recipe's WordPress would refuse.
$package = new ZipArchive();
$package->open('site/wp-content/update.zip', ZipArchive::CREATE);
foreach (new RecursiveIteratorIterator(new RecursiveDirectoryIterator('core', FilesystemIterator::SKIP_DOTS)) as $path => $_) {
    $package->addFile($path, 'wordpress' . substr($path, strlen('core')));
}
$version = file_get_contents('core/wp-includes/version.php');
$package->addFromString('wordpress/wp-includes/version.php', preg_replace('/(wp_version = \')[^\']+/', '${1}6.8.99', $version));
$package->close();

$package->open('site/wp-content/plugin.zip', ZipArchive::CREATE);
$package->addFromString('shop/shop.php', "<?php\n/* Plugin Name: Shop\n * Requires at least: 6.8\n * Requires PHP: 8.3 */");
$package->close();

mkdir('site/wp-content/mu-plugins');
file_put_contents('site/wp-content/mu-plugins/stand-in.php', <<<'END'
<?php
add_filter('pre_http_request', function ($_, $request, $url) {
    $package = 'https://updates.example.test/update.zip';
    $offer = ['response' => 'autoupdate', 'download' => $package, 'locale' => 'en_US', 'current' => '6.8.99', 'version' => '6.8.99',
        'packages' => ['full' => $package, 'no_content' => false, 'new_bundled' => false, 'partial' => false, 'rollback' => false],
        'php_version' => '7.2', 'mysql_version' => '5.5', 'new_bundled' => '6.7', 'partial_version' => ''];
    if (dirname($url) === dirname($package)) copy(WP_CONTENT_DIR . '/' . basename($url), $request['filename']);
    elseif (!str_contains($url, '/core/version-check/')) return new WP_Error('offline', 'The stand-in lacks this.');
    return ['headers' => [], 'body' => json_encode(['offers' => [$offer], 'translations' => []]), 'response' => ['code' => 200, 'message' => 'OK']];
}, 10, 3);
END);

require 'site/wp-load.php';
require_once ABSPATH . 'wp-admin/includes/admin.php';
require_once ABSPATH . 'wp-admin/includes/class-wp-upgrader.php';
$result = (new Plugin_Upgrader(new Automatic_Upgrader_Skin()))->install('https://updates.example.test/plugin.zip');
if ($result !== true || activate_plugin('shop/shop.php') !== null) throw new Exception('could not install the plugin');

// The check that WordPress schedules by itself becomes due.
wp_next_scheduled('wp_version_check') or throw new Exception('WordPress does not look for updates');
delete_site_transient('update_core');
wp_schedule_single_event(time() - 3600, 'wp_version_check');
