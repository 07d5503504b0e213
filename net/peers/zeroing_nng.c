/* nng gets each frame's memory from calloc. For a large one, jemalloc then returns used pages to the kernel, which must map them again. */
#include <stdlib.h>
#include <string.h>

void *__wrap_nni_zalloc(size_t size);

void *__wrap_nni_zalloc(size_t size) {
    void *memory = size ? malloc(size) : NULL;
    __asm__("" : "+r"(memory)); /* or the compiler would turn both calls into calloc */
    return memory ? memset(memory, 0, size) : NULL;
}
