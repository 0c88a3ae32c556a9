/* Settings in environment variables.
 *
 * Kubernetes defines variables for each Service in every container. If a Service is named `weft` or
 * `weft-…`, its variables also begin with WEFT_, so they are recognized by their form and
 * ignored. */
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "conf/ini.h"
#include "conf/table.h"
#include "conf/text.h"

enum {
    FILE_MAX_BYTES = 64 << 10,
};

/* True if `NAME=value` has this name. */
static bool is_named(const char *variable, const char *name, const char *suffix)
{
    size_t size = strlen(name);
    size_t suffix_size = strlen(suffix);

    return strncmp(variable, name, size) == 0 &&
           strncmp(variable + size, suffix, suffix_size) == 0 &&
           variable[size + suffix_size] == '=';
}

static const struct conf_setting *find_setting(const char *variable, const char *suffix)
{
    char name[CONF_VARIABLE_BYTES];

    for (size_t i = 0; i < CONF_SETTINGS; i++) {
        if (is_named(variable, conf_variable(&conf_table[i], name), suffix)) {
            return &conf_table[i];
        }
    }
    return NULL;
}

/* Recognizes the variables that Kubernetes generates: a name that contains `_SERVICE_`, the name
 * `WEFT_PORT`, a name that ends in `_PORT` and has a URL as its value, or a name like
 * `…_PORT_7741_TCP`. */
static bool is_kubernetes(const char *variable)
{
    const char *equals = strchr(variable, '=');
    const char *service = strstr(variable, "_SERVICE_");
    const char *port = strstr(variable, "_PORT");

    if (service != NULL && service < equals) {
        return true;
    }
    if (port == NULL || port > equals) {
        return false;
    }
    port += strlen("_PORT");
    if (port == variable + strlen("WEFT_PORT")) {
        return port == equals || *port == '_';
    }
    return port == equals ? strstr(equals, "://") != NULL
                          : *port == '_' && port[1] >= '0' && port[1] <= '9';
}

/* Returns the value of a variable, or NULL if it is not set. */
static const char *value_of(char *const variables[], const char *name)
{
    for (size_t i = 0; variables[i] != NULL; i++) {
        if (is_named(variables[i], name, "")) {
            return variables[i] + strlen(name) + 1;
        }
    }
    return NULL;
}

static void assign_file(struct conf *conf, const struct conf_setting *setting, const char *path,
        char *const variables[], struct conf_report *report)
{
    uint8_t data[FILE_MAX_BYTES];
    char name[CONF_VARIABLE_BYTES];
    struct bytes value;
    struct error err;

    if (value_of(variables, conf_variable(setting, name)) != NULL) {
        conf_report_add(report,
                "env %s_FILE: %s.%s: %s is also set; unset one of the two variables", name,
                setting->section, setting->key, name);
    } else if (conf_ini_load(path, data, sizeof(data), &value, &err) != 0) {
        conf_report_add(report, "env %s_FILE: %s.%s: \"%s\" %s", name, setting->section,
                setting->key, path, err.text);
    } else {
        conf_assign(conf, setting, value, (struct conf_origin){.source = CONF_ENV_FILE}, report);
    }
}

/* WEFT_GROUP_SIZE and WEFT_JOB are meant for the libraries, and WEFT_STATIC for the build of the
 * Rust crate. They are no settings of a node. */
static bool is_ours(const char *variable)
{
    return strncmp(variable, "WEFT_", strlen("WEFT_")) == 0 && strchr(variable, '=') != NULL &&
           !is_kubernetes(variable) && !is_named(variable, "WEFT_GROUP_SIZE", "") &&
           !is_named(variable, "WEFT_JOB", "") && !is_named(variable, "WEFT_STATIC", "");
}

bool conf_env_has_effect(const char *variable)
{
    char name[CONF_VARIABLE_BYTES];

    (void)snprintf(name, sizeof(name), "%.*s", (int)strcspn(variable, "="), variable);
    return is_ours(variable) && conf_resembles_variable(name);
}

void conf_env_warn(char *const variables[], FILE *out)
{
    for (size_t i = 0; variables[i] != NULL; i++) {
        if (is_ours(variables[i]) && !conf_env_has_effect(variables[i])) {
            (void)fprintf(out,
                    "weft: warning: ignoring the environment variable %.*s, which is not a Weft "
                    "setting\n",
                    (int)strcspn(variables[i], "="), variables[i]);
        }
    }
}

static void report_unknown(const char *variable, struct conf_report *report)
{
    char name[CONF_VARIABLE_BYTES];
    char hint[CONF_HINT_BYTES];
    int size = (int)(strchr(variable, '=') - variable);

    (void)snprintf(name, sizeof(name), "%.*s", size, variable);
    conf_report_add(report, "env %.*s: there is no such setting%s", size, variable,
            conf_hint_variable(name, hint));
}

/* A variable that exactly names a setting, such as WEFT_SECURITY_KEY_FILE, is that setting. Only
 * otherwise does the suffix _FILE mean that the value is in a file. */
void conf_read_env(struct conf *conf, char *const variables[], struct conf_report *report)
{
    for (size_t i = 0; variables[i] != NULL; i++) {
        const char *variable = variables[i];
        const char *value = strchr(variable, '=');
        const struct conf_setting *setting;

        if (strncmp(variable, "WEFT_", strlen("WEFT_")) != 0 || value == NULL) {
            continue;
        }
        if ((setting = find_setting(variable, "")) != NULL) {
            conf_assign(conf, setting, bytes_text(value + 1),
                    (struct conf_origin){.source = CONF_ENV}, report);
        } else if ((setting = find_setting(variable, "_FILE")) != NULL) {
            assign_file(conf, setting, value + 1, variables, report);
        } else if (!is_named(variable, "WEFT_CONFIG", "") && conf_env_has_effect(variable)) {
            report_unknown(variable, report);
        }
    }
}

const char *conf_env_file(char *const variables[], char *path, size_t size)
{
    const char *variable = value_of(variables, "WEFT_CONFIG");
    struct bytes text = bytes_text(variable == NULL ? "" : variable);

    (void)conf_text_unquote(&text, NULL); /* If unquoting fails, the quotes are part of the path. */
    if (text.size == 0) {
        return NULL;
    }
    (void)snprintf(path, size, "%.*s", (int)text.size, (const char *)text.data);
    return path;
}

/* systemd passes the files of LoadCredential= in a directory of its own. */
static void use_credential(
        const char *directory, const char *name, char file[static CONF_DIR_BYTES])
{
    char path[PATH_MAX];

    if (file[0] != '\0' || directory == NULL) {
        return;
    }
    (void)snprintf(path, sizeof(path), "%s/%s", directory, name);
    if (strlen(path) < CONF_DIR_BYTES && access(path, F_OK) == 0) {
        memcpy(file, path, strlen(path) + 1);
    }
}

void conf_use_credentials(struct conf *conf, char *const variables[])
{
    const char *directory = value_of(variables, "CREDENTIALS_DIRECTORY");

    use_credential(directory, "weft.key", conf->security.key_file);
    use_credential(directory, "weft.token", conf->admin.token_file);
}
