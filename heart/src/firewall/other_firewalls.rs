//! Exceptions for own networks in firewalls that drop forwarded packets. A packet must pass every table, so a rule in
//! our own table would not be enough.
//!
//! The exceptions concern only our interfaces, and are never saved. They come last, so an administrator's rules win.

use std::io;

use serde_json::Value;

use super::tables::Family;
use crate::machine::addresses::INTERFACE_PREFIX;
use crate::machine::tools::{find_tool, run_tool};

/// Adds the exceptions that are missing.
pub(super) fn allow_own_networks(family: Family) -> io::Result<()> {
    let ip = family.name();
    let tool = format!("{ip}tables");
    let has_iptables = find_tool(&tool).is_some();
    let mut result = if has_iptables { allow_in_iptables(&tool) } else { Ok(()) };

    let listing: Value = serde_json::from_str(&run_tool("nft", &["--json", "list", "chains"], "")?)?;
    let chains = listing["nftables"].as_array().into_iter().flatten().map(|entry| &entry["chain"]);
    for chain in chains.filter(|chain| chain["hook"] == "forward") {
        let allowed = match ["family", "table", "name"].map(|key| chain[key].as_str().unwrap_or_default()) {
            ["inet", "firewalld", ..] => allow_in_firewalld(),
            // firewalld blocks everything on purpose, during a reload or in its panic mode.
            [_, table, _] if table.starts_with("firewalld") => Ok(()),
            // iptables refuses to work with a chain that nft has changed.
            [family, "filter", "FORWARD"] if family == ip && has_iptables => Ok(()),
            [family, table, name] if [ip, "inet"].contains(&family) && !table.starts_with("paasmaker") => {
                allow_in_nftables(&format!("{family} {table} {name}"))
            }
            _ => Ok(()),
        };
        result = result.and(allowed);
    }

    result
}

/// Adds the exceptions with iptables, which ufw and Docker use.
fn allow_in_iptables(tool: &str) -> io::Result<()> {
    let rules = run_tool(tool, &["-w", "5", "-S", "FORWARD"], "")?;
    let mut forward_rules = rules.lines().filter_map(|line| line.strip_prefix("-A FORWARD "));
    let position = match forward_rules.position(|rule| rule.starts_with("-j REJECT") || rule == "-j DROP") {
        Some(index) => format!("-I FORWARD {}", index + 1),
        None if rules.contains("-P FORWARD DROP") => "-A FORWARD".to_owned(),
        None => return Ok(()),
    };

    // Our own table drops new connections into the interfaces.
    let exceptions = ["-i", "-o"].map(|direction| format!("{direction} {INTERFACE_PREFIX}+ -j ACCEPT"));
    for rule in exceptions.iter().filter(|rule| !rules.contains(*rule)) {
        run_tool(tool, &format!("-w 5 {position} {rule}").split(' ').collect::<Vec<_>>(), "")?;
    }
    Ok(())
}

fn allow_in_firewalld() -> io::Result<()> {
    if !run_tool("nft", &["--terse", "list table inet firewalld"], "")?.contains(INTERFACE_PREFIX) {
        run_tool("firewall-cmd", &["--zone=trusted", &format!("--add-interface={INTERFACE_PREFIX}+")], "")?;
    }
    Ok(())
}

fn allow_in_nftables(chain: &str) -> io::Result<()> {
    let rules = run_tool("nft", &["--handle", &format!("list chain {chain}")], "")?;
    let position = match final_refusal(&rules) {
        Some(handle) => format!("insert rule {chain} handle {handle}"),
        None if rules.contains("policy drop") => format!("add rule {chain}"),
        None => return Ok(()),
    };

    let exceptions = ["iifname", "oifname"].map(|direction| format!("{direction} \"{INTERFACE_PREFIX}*\" accept"));
    for rule in exceptions.iter().filter(|rule| !rules.contains(*rule)) {
        run_tool("nft", &[&format!("{position} {rule}")], "")?;
    }
    Ok(())
}

/// The handle of the first rule that refuses all packets.
fn final_refusal(rules: &str) -> Option<&str> {
    rules.lines().find_map(|line| {
        let (rule, handle) = line.trim().rsplit_once(" # handle ")?;
        let has_no_condition = ["counter", "log", "drop", "reject"].iter().any(|word| rule.starts_with(word));
        (has_no_condition && rule.split(' ').any(|word| word == "drop" || word == "reject")).then_some(handle)
    })
}

/// Deletes all exceptions.
pub(super) fn remove_exceptions() -> io::Result<()> {
    for tool in ["iptables", "ip6tables"].into_iter().filter(|tool| find_tool(tool).is_some()) {
        // A machine without IPv6 has no such rules.
        let rules = run_tool(tool, &["-w", "5", "-S", "FORWARD"], "").unwrap_or_default();
        let exceptions = rules.lines().filter(|rule| rule.ends_with(&format!(" {INTERFACE_PREFIX}+ -j ACCEPT")));
        for rule in exceptions.filter_map(|rule| rule.strip_prefix("-A ")) {
            run_tool(tool, &Vec::from_iter(["-w", "5", "-D"].into_iter().chain(rule.split(' '))), "")?;
        }
    }

    let rules = run_tool("nft", &["--handle", "--terse", "list ruleset"], "")?;
    let mut table = "";
    let mut chain = "";
    for line in rules.lines().map(str::trim) {
        let name = |prefix| Some(line.strip_prefix(prefix)?.split_once(" {")?.0);
        table = name("table ").unwrap_or(table);
        chain = name("chain ").unwrap_or(chain);
        let exception = line.split_once(&format!("ifname \"{INTERFACE_PREFIX}*\" accept # handle "));
        if let Some(("i" | "o", handle)) = exception
            && table != "inet firewalld"
        {
            run_tool("nft", &[&format!("delete rule {table} {chain} handle {handle}")], "")?;
        }
    }

    if rules.contains("table inet firewalld")
        && run_tool("nft", &["--terse", "list table inet firewalld"], "")?.contains(INTERFACE_PREFIX)
    {
        run_tool("firewall-cmd", &["--zone=trusted", &format!("--remove-interface={INTERFACE_PREFIX}+")], "")?;
    }
    Ok(())
}
