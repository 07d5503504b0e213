#include "net/frontend/http/files.h"

static const uint8_t page_html[] = {
#embed "page.html"
};
static const uint8_t page_css[] = {
#embed "page.css"
};
static const uint8_t page_js[] = {
#embed "page.js"
};

bool file_find(const char *path, struct file *out) {
    static const struct {
        const char *path, *type;
        struct bytes content;
    } files[] = {{"/", "text/html; charset=utf-8", {page_html, sizeof page_html}},
                 {"/page.css", "text/css; charset=utf-8", {page_css, sizeof page_css}},
                 {"/page.js", "text/javascript; charset=utf-8", {page_js, sizeof page_js}}};
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        if (strcmp(files[i].path, path) != 0) continue;
        *out = (struct file){files[i].type, files[i].content};
        return true;
    }
    return false;
}
