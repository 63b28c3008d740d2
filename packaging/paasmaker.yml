# Settings of this machine's agent (/etc/paasmaker/paasmaker.yml). All keys are optional, and each is also a flag of
# `pm agent` and a PM_ variable. Unknown keys are refused. docs/reference/configuration.md explains all of them.

data_dir: /var/lib/paasmaker

# The roles of this machine. By default, it has those of its join token.
# roles: [pacemaker, heart, router]

# The address at which other machines reach this one. By default, this is the local address that leads to them, with
# port 4250.
# advertise: 10.0.0.1:4250
# listen: "[::]:4250"

# The token from `pm cluster token`. It works once, and is ignored afterwards.
# join: 10.0.0.1:4250/…/…

# name: web-1
# zone: rack-a
# tags:
#   disk: ssd

# The heart.
# instance_address: 10.0.0.1
# instance_ports: 20000-23999

# How applications are isolated from each other.
# isolation: prefer
# application_users: 1900000000-1999999999
# default_limits: {memory: 512M, cpu: 1, pids: 4096, disk: 2G}
# host_directories: [/srv/uploads, "/srv/fonts:ro"]

# The router.
# router_address: "::"
# router_port: 4253
# router_https_port: 443
# trusted_clients: [10.0.0.0/8]
# access_log: true

# The port on which users run `pm` over SSH, on a machine with a pacemaker.
# ssh_port: 2222
