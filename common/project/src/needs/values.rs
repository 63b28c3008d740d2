//! Decides on the variables that a project reads: which get a value, which are generated, and which only its user
//! knows.

use std::collections::BTreeMap;

use common::manifest::runtime;
use common::pattern::{capture, pattern};
use common::secret::is_secret_name;

use super::Survey;
use super::variables::{Variable, Variables, examples, is_remote};
use crate::draft::cron::VERCEL_SECRET;
use crate::draft::{Draft, generate_secret};
use crate::evidence::frameworks::{SECRET_LENGTH, URL};

/// The most variables that one line names.
const LISTED_MAX: usize = 12;

pub(super) fn add(survey: &Survey<'_>, variables: &Variables, draft: &mut Draft) {
    let mut copied = Vec::new();
    let mut unset = Vec::new();
    let declared = if draft.variables_without_value.is_some() { draft.env.clone() } else { BTreeMap::new() };
    let is_open = |name: &str| {
        let platform_names = pattern!(
            r"^(PORT|NODE_ENV|HOME|PATH|PWD|USER|TZ|CI|DJANGO_SETTINGS_MODULE|FLASK_APP|PYTHON\w+|RAILS_ENV)$"
        );
        // A compose file publishes its port without a proxy, but here the router is always in front.
        let distrusts_proxy =
            is_proxy_switch(name) && declared.get(name).is_some_and(|value| value == "false" || value == "0");
        let is_declared = declared.contains_key(name) && !distrusts_proxy;
        !is_declared && !platform_names.is_match(name) && !survey.existing.variables.contains_key(name)
    };

    for (name, variable) in variables.iter().filter(|(name, _)| is_open(name) && !is_set_by_framework(survey, name)) {
        let has_address = matches!(draft.env.get(name), Some(value) if value.starts_with("${{app."));
        if has_address || draft.databases.iter().any(|database| database.env.contains_key(name)) {
            continue;
        }

        let is_generated = draft.needs.generated.contains_key(name);
        let lacks_default = variable.default.is_none() && !variable.line.is_empty();
        // The first two cases replace the values of a Dockerfile or a compose file, which are for a developer's
        // machine.
        if is_own_secret(name, variable)
            || is_random_at_start(survey, name, variable, draft)
            || is_secret_of_crons(survey, name)
        {
            generate_secret(survey.existing, name, SECRET_LENGTH, &variable.place, draft);
        } else if let Some(value) = for_production(survey, name, variable) {
            draft.guess(&variable.place, &format!("{name} is `{value}`"));
            draft.replace(name, value);
        } else if draft.has_variable(name) || is_generated {
            continue;
        } else if let Some(value) = from_example(name, variable)
            && !is_optional_local_address(variable, value)
        {
            copied.push(name.as_str());
            draft.replace(name, value);
        } else if let Some(value) = for_tokens(name)
            && (variable.is_required || lacks_default)
        {
            draft.guess(&variable.place, &format!("{name} is `{value}`"));
            draft.set(name, value);
        } else if variable.is_required
            && let Some(value) = without_mail(name)
        {
            draft.set(name, value);
            unset.push(name.as_str());
        } else if variable.is_required {
            draft.needs.required.insert(name.clone(), variable.place.clone());
        } else if may_be_needed(name, variable) {
            unset.push(name);
        } else if is_default_password(name, variable) {
            draft.warn(format!(
                "{}: without {name}, the password is the one in the code: run `pm env set APP {name}`",
                variable.place
            ));
        }
    }

    if !copied.is_empty()
        && let Some(file) = examples(survey.source).next()
    {
        draft.explain(file, format!("its values are used for {}", list(&copied)));
    }
    if let Some(first) = unset.first() {
        draft.notice(format!(
            "parts of the application may need {}: set a value with `pm env set APP {first}`",
            list(&unset)
        ));
    }
}

fn is_set_by_framework(survey: &Survey<'_>, name: &str) -> bool {
    survey.frameworks.iter().map(|used| used.framework).any(|framework| {
        framework.variables.iter().any(|(own_name, _)| *own_name == name)
            || framework.secrets.iter().any(|(own_name, _)| *own_name == name)
    })
}

fn list(names: &[&str]) -> String {
    match names.split_at_checked(LISTED_MAX) {
        Some((first, others @ [_, ..])) => {
            format!("{} and {} more", first.join(", "), others.len())
        }
        Some(_) | None => names.join(", "),
    }
}

/// True for a secret, a switch for proxies or a variable of an example that the code reads without a default.
fn may_be_needed(name: &str, variable: &Variable) -> bool {
    (variable.example.is_some() || is_secret_name(name) || is_proxy_switch(name))
        && !variable.line.is_empty()
        && variable.default.as_ref().is_none_or(String::is_empty)
}

/// True for an administrator's password that everyone who sees the code knows.
fn is_default_password(name: &str, variable: &Variable) -> bool {
    pattern!(r"(ADMIN|SUPERUSER).*PASSWORD").is_match(name)
        && variable.default.as_ref().is_some_and(|value| !value.is_empty())
}

/// True for a secret that only the application itself uses, unlike `STRIPE_SECRET_KEY`.
fn is_own_secret(name: &str, variable: &Variable) -> bool {
    let words = pattern!(
        r"^((APP|APPLICATION|DJANGO|FLASK|NUXT|NEXTAUTH|BETTER|PAYLOAD|AUTH|JWT|SESSION|SESS|COOKIE|CSRF|WTF|ACCESS|REFRESH|RESET|VERIFY|VERIFICATION|ACTIVATION|EMAIL|ADMIN|USER|TOKEN|SECURITY|SIGNING|SIGN|HASH|PASSWORD|SECRET|SECRETKEY|KEY|BASE|SALT|PEPPER)(_|$))+$"
    );
    let is_secret =
        pattern!(r"SECRET|(JWT|SESSION|COOKIE|SIGNING|APP)_(KEY|PASSWORD)$|PASSWORD_(SALT|PEPPER)").is_match(name);
    // These secrets belong to Amazon, or to an application at Facebook or Pusher.
    let is_foreign = pattern!(r"ACCESS_KEY|^EMAIL_(SECRET|APP)|^APP_PASSWORD").is_match(name);
    let is_number = variable.samples().any(|value| pattern!(r"^\d{1,2}$").is_match(value));
    // Stored hashes may depend on the salt in the code.
    let is_salt =
        pattern!(r"SALT|PEPPER").is_match(name) && variable.default.as_ref().is_some_and(|value| !value.is_empty());

    words.is_match(name) && is_secret && !is_foreign && !is_number && !is_salt
}

/// True for a signing key that the code makes up at each start, which ends all sessions.
fn is_random_at_start(survey: &Survey<'_>, name: &str, variable: &Variable, draft: &Draft) -> bool {
    let signing_keys = pattern!(r"_((SESSION|COOKIE|JWT|CSRF|AUTH)_SECRET|SECRET_KEY)$");
    let generators = pattern!(
        r"randomBytes\(|randomUUID\(|urandom\(|token_(hex|urlsafe)\(|get_random_secret_key\(|SecureRandom\.|random_bytes\("
    );
    if !signing_keys.is_match(name) || !generators.is_match(&variable.fallback) {
        return false;
    }

    // A running application may have encrypted its data with the value from one of its files.
    let has_value = draft.env.get(name).is_some_and(|value| !value.is_empty())
        || survey.source.text(".env").is_some_and(|text| text.contains(name));
    !has_value || survey.existing.kept.is_none()
}

/// True for a variable that makes an application believe the `X-Forwarded-` headers, which the router sets.
fn is_proxy_switch(name: &str) -> bool {
    pattern!(r"(^|_)TRUST_PROXY$").is_match(name)
}

/// The value that trusts the router; none if the variable may take addresses, or already counts proxies.
fn proxy_value(variable: &Variable) -> Option<&'static str> {
    let compared = capture(pattern!(r#"== *['"](true|True)['"]"#), &variable.line);
    match compared.or_else(|| variable.samples().find(|value| !value.is_empty()))? {
        "true" | "false" => Some("true"),
        "True" | "False" => Some("True"),
        "0" | "1" => Some("1"),
        _ => None,
    }
}

/// True for the token that the crons of `vercel.json` send to the application.
fn is_secret_of_crons(survey: &Survey<'_>, name: &str) -> bool {
    name == VERCEL_SECRET && survey.source.has("vercel.json")
}

/// The value of a variable that differs between a developer's machine and production.
fn for_production(survey: &Survey<'_>, name: &str, variable: &Variable) -> Option<String> {
    let name = without_own_prefix(survey, name, variable);
    let sample = variable.samples().find(|value| !value.is_empty()).unwrap_or_default();
    let is_list = sample.starts_with('[') || pattern!(r"(?i): *list\[|json\.").is_match(&variable.line);
    let listed = |value: &str| {
        if is_list { format!("[\"{value}\"]") } else { value.to_owned() }
    };
    let local_url = pattern!(r#"^\[?['"]?https?://(?:localhost|127\.0\.0\.1|0\.0\.0\.0)(?::\d+)?([\w/.-]*)"#);
    let own_url = pattern!(
        r"^((NEXT|NUXT|VITE|DJANGO|PUBLIC|APP|BASE|SITE|WEB|WEBSITE|SERVER|BACKEND|FRONTEND|CLIENT|AUTH|HOST|ROOT|CORS|CSRF|TRUSTED|ALLOWED|API|DOMAIN)_)+(URL|ORIGINS?)$|^ORIGIN$"
    );

    if pattern!(r"(^|_)(ALLOWED|TRUSTED)_HOSTS?$").is_match(name)
        || is_hostname_of_rails(survey, name, variable)
        || is_own_domain(name, variable)
    {
        Some(listed("${{app.hostname}}"))
    } else if is_proxy_switch(name) {
        proxy_value(variable).map(str::to_owned)
    } else if name == "URL_HOST" {
        capture(local_url, sample).map(|path| format!("{URL}{path}"))
    } else if own_url.is_match(name) || pattern!(r"_(CALLBACK_URL|REDIRECT_UR[IL])$").is_match(name) {
        let needs_origin = name.contains("CORS") && variable.is_required;
        let has_vague_name = pattern!(r"API_|CALLBACK|REDIRECT|^BASE_URL$|CORS").is_match(name) && !needs_origin;
        let has_remote_default = variable.default.as_deref().is_some_and(is_remote) && !name.contains("CSRF");
        let is_vague = has_vague_name || has_remote_default;
        let path = capture(local_url, sample).or_else(|| (!is_vague && !sample.starts_with('/')).then_some(""))?;

        // Vite has its own `BASE_URL`, and SvelteKit does better with the router's headers.
        let is_builtin =
            variable.line.contains("import.meta.env.BASE_URL") || (name == "ORIGIN" && variable.line.is_empty());
        // With an empty default, the variable is the path below which the application is served.
        let is_prefix = is_vague && pattern!(r#"(\|\||\?\?|,| or) *(''|"")"#).is_match(&variable.line);
        (!is_builtin && !is_prefix).then(|| listed(&format!("{URL}{}", path.trim_end_matches('/'))))
    } else if pattern!(r"^((APP|SERVER|HTTP|FLASK|FLASK_RUN)_)?HOST$").is_match(name) {
        ["localhost", "127.0.0.1"].contains(&sample).then(|| "0.0.0.0".to_owned())
    } else if pattern!(r"^((DJANGO|FLASK|APP)_)?DEBUG(_MODE|_VALUE)?$").is_match(name)
        && survey.language != runtime::NODE
    {
        debug_value(variable)
    } else if pattern!(r"^((DJANGO|FLASK|APP)_)?(ENV|ENVIRONMENT)$|^FLASK_CONFIG$").is_match(name) {
        survey
            .code
            .matches(pattern!(r#"['"](production|prod|PRODUCTION|PROD)['"]"#))
            .map(|spelling| spelling.group(1).to_owned())
            .max_by_key(String::len)
    } else {
        None
    }
}

/// The name of a variable for the site's URL without the product's prefix, as in `PRODUCT_SITE_URL`.
///
/// The same form is usual for the address of another service, so the code must show that the prefix is its own.
fn without_own_prefix<'a>(survey: &Survey<'_>, name: &'a str, variable: &Variable) -> &'a str {
    let Some(found) = pattern!(r"^([A-Z][A-Z\d_]*?)_((?:SITE|APP|PUBLIC|ROOT|BASE)_URL)$").captures(name) else {
        return name;
    };
    let (_, [prefix, rest]) = found.extract();

    let is_assigned_without_prefix = capture(pattern!(r"^\s*(\w+) *="), &variable.line) == Some(rest);
    let own_setting = pattern!(r"\b([A-Z][A-Z\d_]*?)_(?:ALLOWED_HOSTS|DATABASE_[A-Z]+|DB_(?:HOST|NAME)|TIME_?ZONE)\b");
    let has_own_settings = || survey.code.matches(own_setting).any(|setting| setting.group(1) == prefix);
    if (is_assigned_without_prefix && rest != "BASE_URL") || has_own_settings() { rest } else { name }
}

/// True for a variable with the hostnames that Rails accepts, or that it writes into links.
fn is_hostname_of_rails(survey: &Survey<'_>, name: &str, variable: &Variable) -> bool {
    survey.uses("Rails").is_some()
        && pattern!(r"^(APP|APPLICATION|RAILS)_HOSTS?$").is_match(name)
        && !variable.line.contains("bind")
}

/// True for a variable whose use or sample shows that it is the application's hostname.
fn is_own_domain(name: &str, variable: &Variable) -> bool {
    let fills_allowed_hosts =
        pattern!(r"HOST|DOMAIN").is_match(name) && pattern!(r"^\s*ALLOWED_HOSTS *=").is_match(&variable.line);
    let is_local_domain = pattern!(r"^((APP|BASE|DEFAULT|PUBLIC|SERVER|SITE)_)?DOMAIN(_NAME)?$").is_match(name)
        && variable.samples().any(|sample| pattern!(r"^(localhost|127\.0\.0\.1)(:\d+)?$").is_match(sample));

    fills_allowed_hosts || is_local_domain
}

/// The value that turns off a variable such as `DEBUG`; none if the variable can stay unset.
fn debug_value(variable: &Variable) -> Option<String> {
    let has_parser = ["tobool(", "2bool(", "_bool("].iter().any(|end| variable.line.contains(*end));
    let is_compared =
        pattern!(r"==|!=| in |int\(|bool|cast|lower").is_match(&variable.line) && !variable.line.contains("bool(os.");
    let is_parsed = is_compared || has_parser;

    let is_spelled = !variable.line.contains("int(");
    let usual_off = match variable.default.as_deref().and_then(switched_off) {
        // Where any text counts as true, only an empty text turns the switch off.
        _ if !is_parsed => "",
        Some(off) if is_spelled => off,
        Some(_) | None => "0",
    };
    let off = capture(pattern!(r#"!= *['"](\w+)"#), &variable.line).unwrap_or(usual_off);

    (variable.is_required || variable.default.is_some() || is_parsed).then(|| off.to_owned())
}

/// The value that turns a switch off, in the spelling of one of its values.
fn switched_off(sample: &str) -> Option<&'static str> {
    let spellings = [["True", "False"], ["true", "false"], ["TRUE", "FALSE"], ["yes", "no"], ["on", "off"]];
    spellings.into_iter().find(|pair| pair.contains(&sample)).map(|[_, off]| off)
}

/// The value in an example file, if the application has no other and it can be meant for production.
fn from_example<'a>(name: &str, variable: &'a Variable) -> Option<&'a str> {
    let value = variable.example.as_deref()?;
    let placeholder = pattern!(
        r"(?i)your|change|replace|example|xxx|todo|\.\.\.|[<>$\[*]|localhost|127\.0\.0\.1|^(dev|development|local|debug)$"
    );
    // A switch in an example is set for development, such as a switch that skips the login.
    let is_switch = pattern!(r"(?i)^(true|1|yes|on)$").is_match(value);
    let is_usable = !is_secret_name(name)
        && !placeholder.is_match(value)
        && !value.contains('@')
        && !pattern!(r"(_ID|_SID|_HOST|_USER|_USERNAME|_BUCKET|_NAME_ID)$").is_match(name);

    let is_wanted = variable.is_required
        || (variable.default.is_none() && !is_switch && !value.is_empty() && !variable.line.is_empty());
    (is_usable && is_wanted).then_some(value)
}

/// True for an address that only exists on a developer's machine, if the application can start without it.
fn is_optional_local_address(variable: &Variable, value: &str) -> bool {
    let local_address = pattern!(r"^https?://([\w-]+|[\w.-]+\.(test|local))([:/]|$)");
    !variable.is_required && local_address.is_match(value)
}

/// The usual value of a setting for the tokens that an application signs with its secret.
fn for_tokens(name: &str) -> Option<&'static str> {
    match name.trim_start_matches("JWT_") {
        "ALGORITHM" => Some("HS256"),
        "ACCESS_TOKEN_EXPIRE_MINUTES" => Some("30"),
        _ => None,
    }
}

/// A placeholder value that lets an application start although it cannot send mail.
fn without_mail(name: &str) -> Option<&'static str> {
    match capture(pattern!(r"^(?:DJANGO_)?(?:DEFAULT_FROM_)?(?:E?MAIL|SMTP)((?:_[A-Z]+)*)$"), name)? {
        "_HOST" | "_SERVER" => Some("localhost"),
        "_PORT" => Some("25"),
        "_USE_TLS" | "_USE_SSL" => Some("0"),
        "_BACKEND" => Some("django.core.mail.backends.smtp.EmailBackend"),
        "" | "_FROM" | "_HOST_USER" | "_HOST_PASSWORD" | "_USER" | "_USERNAME" | "_PASSWORD" | "_PASS" => Some(""),
        _ => None,
    }
}
