/* nng gets each frame's memory from calloc. For a large one, jemalloc then returns used pages to the kernel, which must map them again. */
#include <sodium.h>
#include <stdlib.h>

void *__wrap_nni_zalloc(size_t size);

void *__wrap_nni_zalloc(size_t size) {
    void *memory = size ? malloc(size) : NULL;
    if (memory) sodium_memzero(memory, size); /* the compiler would turn malloc and memset into calloc */
    return memory;
}
