# Sourced by `run`: the commands that its jobs use, and the functions that run those jobs.

log=$(mktemp)
trap 'rm -f "$log" "$log.failed"' EXIT

nox() { .venv/bin/nox --error-on-missing-interpreters "$@"; }

as_printed() { # run the README's shell block that has this text
    local command
    command=$(awk -v RS='```' -v text="$1" 'sub(/^sh\n/, "") && index($0, text)' README.md)
    [ -n "$command" ] || { echo "no shell block of README.md has '$1'"; return 1; }
    echo "+ $command"
    bash -c "$command"
}

in_a_copy() ( # run a function that writes beside the clone, where it finds a folder of notebooks
    set -e
    top=$(mktemp -d)
    trap 'rm -rf "$top"' EXIT
    mkdir "$top/clone" "$top/notebooks"
    # Copy the work tree as it is: with its new files, and without those that were deleted.
    git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$top/clone"
    cp book/bookstitch/template/demos/01-dice.md "$top/notebooks"
    cd "$top/clone"
    "$@"
)

adopt_a_folder() {
    as_printed 'bookstitch init'
    test -s ../notebooks/_build/html/01-dice.html
}

build_with_newest() { # install a distribution with no lock, as into a user's own environment, and build a site with it
    python3 -m venv --without-pip ../env
    python3 -m pip --python ../env install -q --no-warn-script-location "$1"
    ../env/bin/bookstitch init --run ../notebooks
    ../env/bin/bookstitch build -W ../notebooks
}

library_with_newest() {
    build_with_newest '.[cli,book]'
    ../env/bin/durable --help
    ../env/bin/python tests/released/v10/check.py # finishes the workflows of a killed program
}

job() { # run a command, and show its output in one piece; that of a failure is kept for the end
    local output
    if output=$(bash -c "$1" 2>&1); then
        printf '%s\n%s s: %s\n' "$output" "$SECONDS" "$1" | tee -a "$log"
    else
        printf '%s\nFAILED: %s\n' "$output" "$1" >>"$log.failed"
        echo "FAILED: $1 (its output follows when this step has ended)"
        return 1
    fi
}
export -f nox as_printed in_a_copy adopt_a_folder build_with_newest library_with_newest job
export log

of_wanted_parts() { # each line of the input begins with its parts; print the rest of the wanted lines
    local line_parts rest
    while read -r line_parts rest; do
        if wanted ${line_parts//,/ }; then echo "$rest"; fi
    done
}

run_jobs() { # run the wanted lines of the input in their order, this many at a time
    of_wanted_parts | xargs -r -d '\n' -n 1 -P "$1" bash -c 'job "$0"' || { cat "$log.failed"; exit 1; }
}
