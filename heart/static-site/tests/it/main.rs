//! Static sites and PHP pages as their visitors see them.

#[cfg(test)]
mod site;
