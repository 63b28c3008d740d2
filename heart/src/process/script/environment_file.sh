environment_file() {
    # Only the application reads what may be a secret. The names are such as no variable of an application has.
    local pm__file pm__name pm__value pm__mark pm__umask pm__code pm__sign
    pm__umask=$(umask)
    umask 077
    for pm__file in "$@"; do
        mkdir -p "$(dirname "$pm__file")"
        pm__mark='{'
        for pm__name in $(compgen -e | grep -v '^BASH_FUNC_'); do
            pm__value=${!pm__name}
            case $pm__file in
                *.json | *.yml | *.yaml)
                    pm__value=${pm__value//\\/\\\\}
                    pm__value=${pm__value//\"/\\\"}
                    if [[ $pm__value == *[[:cntrl:]]* ]]; then
                        for pm__code in {1..31}; do
                            printf -v pm__code '%02x' "$pm__code"
                            printf -v pm__sign "\\x$pm__code"
                            pm__value=${pm__value//"$pm__sign"/\\u00$pm__code}
                        done
                    fi
                    printf '%s\n  "%s": "%s"' "$pm__mark" "$pm__name" "$pm__value"
                    pm__mark=,
                    ;;
                *) printf "export %s='%s'\n" "$pm__name" "${pm__value//\'/\'\\\'\'}" ;;
            esac
        done > "$pm__file"
        case $pm__file in *.json | *.yml | *.yaml) printf '\n}\n' >> "$pm__file" ;; esac
    done
    umask "$pm__umask"
}
