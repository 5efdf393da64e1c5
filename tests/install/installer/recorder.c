// Replaces the binaries in the packages under test, so that packing takes seconds. See test_installer.py.
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

int main(int count, char **arguments) {
    if (count == 2 && strcmp(arguments[1], "--version") == 0) return puts("forestay " VERSION) < 0;
    if (count == 3 && strcmp(arguments[1], "manual") == 0) {
        return chdir(arguments[2]) || system("for file in man/man1/stay.1 bash-completion/completions/stay.bash"
                                             " zsh/site-functions/_stay fish/vendor_completions.d/stay.fish;"
                                             " do install -D -m 644 /dev/null $file; done");
    }
    if (count > 2 && strcmp(arguments[1], "service") == 0) return execv("/usr/bin/mock-service", arguments + 1);
    FILE *calls = fopen("/run/calls", "a");
    if (!calls) return 2;
    fputs("forestay", calls);
    for (int index = 1; index < count; index++) fprintf(calls, " %s", arguments[index]);
    fputs("\n", calls);
    return access("/run/preflight-fails", F_OK) == 0;
}
