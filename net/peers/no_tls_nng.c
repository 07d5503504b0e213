/* nng starts and stops its TLS engine through these functions. Ours register no engine, since frames are encrypted before nng gets them.
 * So Debian's static nng links without a TLS library, whose static copy would get no security updates. */
int nng_tls_engine_init_mbed(void);
void nng_tls_engine_fini_mbed(void);

int nng_tls_engine_init_mbed(void) { return 0; }
void nng_tls_engine_fini_mbed(void) {}
