/* The switches of switches.py are controlled by three environment variables:
 *   MISTAKE   the number of the switch that is on
 *   REACHED   a file with a byte for each switch, which becomes 1 when it is asked. It is mapped, so that kill -9 loses nothing
 *   CPU_MS    after so much CPU time the process ends, since many mistakes make a loop endless */
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <unistd.h>

_Alignas(1 << 16) unsigned char switch_reached[1 << 20];
int switch_on = -1;

__attribute__((constructor(101))) static void read_environment(void) {
    if (getenv("MISTAKE")) switch_on = atoi(getenv("MISTAKE"));
    if (getenv("CPU_MS")) {
        long ms = atol(getenv("CPU_MS"));
        setitimer(ITIMER_PROF, &(struct itimerval){.it_value = {ms / 1000, ms % 1000 * 1000}}, NULL);
    }
    if (getenv("REACHED")) {
        int fd = open(getenv("REACHED"), O_RDWR);
        if (mmap(switch_reached, sizeof switch_reached, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED, fd, 0) == MAP_FAILED) abort();
        close(fd);
    }
}
