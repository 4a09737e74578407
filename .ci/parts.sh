# Sourced by `run` and `install-packages`: reads their arguments, which name parts of the gate.

short_gate="lint tests short"
full_gate="lint tests slow book engines systems simulate"

case "$*" in
    "") parts=$short_gate ;;
    full) parts=$full_gate ;;
    *) parts=$* ;;
esac
for part in $parts; do
    if [[ " $short_gate $full_gate " != *" $part "* ]]; then
        echo "give 'full' alone, or some of these parts: short $full_gate" >&2
        exit 2
    fi
done

wanted() { # whether any of these parts is to run
    local part
    for part in "$@"; do
        if [[ " $parts " == *" $part "* ]]; then return 0; fi
    done
    return 1
}
