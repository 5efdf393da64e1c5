// A build of a few kilobytes for tests/cluster/src/builds.rs: it does FAULT if one of its arguments is WHEN, and runs PROGRAM.
#include <string.h>
#include <unistd.h>

int main(int count, char **arguments) {
    for (int index = 1; index < count; index++) {
        if (strcmp(arguments[index], WHEN) == 0) {
            FAULT;
        }
    }
    return execv(PROGRAM, arguments);
}
