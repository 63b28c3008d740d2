//! Django's uploads are published only if the project serves them to everyone.

use super::{check, django};

const SETTINGS: &str = "MEDIA_ROOT = BASE_DIR / 'media'\nMEDIA_URL = '/media/'\n";
const STATIC: &str = "static(settings.MEDIA_URL, document_root=settings.MEDIA_ROOT)";
const SERVE: &str = "from django.views.static import serve
urlpatterns = [re_path(r'^media/(?P<path>.*)$', serve, {'document_root': settings.MEDIA_ROOT})]\n";
const PUBLIC: &[&str] = &["served at /media", "so they are public", "!not published"];
const PRIVATE: &[&str] = &["!served at /media", "!\"/media\"", "!are public", "are not published at /media"];

fn project<'a>(urls: &'a str, views: &'a str) -> Vec<(&'a str, &'a str)> {
    [django("Django", SETTINGS), vec![("shop/urls.py", urls), ("shop/views.py", views)]].concat()
}

#[test]
fn route_without_a_login_makes_them_public() {
    for urls in [
        format!("urlpatterns = [\n    path('', index),\n] + {STATIC}\n"),
        format!("if settings.DEBUG:  # only for development\n    urlpatterns += {STATIC}\n"),
        SERVE.to_owned(),
    ] {
        check(&project(&urls, ""), PUBLIC);
    }
}

#[test]
fn view_that_checks_the_visitor_keeps_them_private() {
    let view = "@login_required\ndef payslip(request):\n    return serve(request, 'a', document_root=MEDIA_ROOT)\n";
    let files = project("urlpatterns = [path('payslip', views.payslip)]\n", view);

    check(&files, PRIVATE);
}

#[test]
fn route_with_a_guard_a_condition_or_another_path_keeps_them_private() {
    for urls in [
        SERVE.replace(", serve,", ", login_required(serve),"),
        SERVE.replace("^media/", "^hidden/"),
        SERVE.replace("django.views.static", "shop.views"),
        format!("urlpatterns += {}\n", STATIC.replace(", ", ", view=protected, ")),
        format!("urlpatterns += with_login({STATIC})\n"),
        format!("if settings.SERVE_MEDIA:\n    urlpatterns += {STATIC}\n"),
    ] {
        check(&project(&urls, ""), PRIVATE);
    }
}

#[test]
fn route_for_development_does_not_count_next_to_code_that_may_check_the_visitor() {
    let urls = format!("if settings.DEBUG:\n    urlpatterns += {STATIC}\n");

    for code in [
        "return FileResponse(document.file)",
        "response['X-Accel-Redirect'] = document.file.url",
        "MIDDLEWARE = ['django.contrib.auth.middleware.LoginRequiredMiddleware']",
    ] {
        check(&project(&urls, code), &[PRIVATE, &["shop/views.py:1 may check who gets a file"]].concat());
    }
}

#[test]
fn route_that_works_in_production_is_left_to_django_if_code_may_check_the_visitor() {
    check(&project(SERVE, "return FileResponse(report)"), &["!served at /media", "!not published"]);
}
