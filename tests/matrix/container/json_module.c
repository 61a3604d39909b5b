/* A stand-in for RedisJSON with the VERSION and ENCODING that the compiler defines. Its command JSON.ADD creates a key. */
#include <stdint.h>

static int (*find)(const char *, void *);
static void *type;

static void *api(const char *name) {
    void *function = 0;
    find(name, &function);
    return function;
}

#define CALL(result, name) ((result (*)())api("RedisModule_" #name))

static void *load(void *io, int encoding) {
    return encoding > ENCODING ? 0 : (void *)CALL(uint64_t, LoadUnsigned)(io);
}

static void save(void *io) { CALL(void, SaveUnsigned)(io, (uint64_t)1); }

static void release(void) {}

static int add(void *context, void **arguments) {
    const int read_and_write = 3;
    void *key = CALL(void *, OpenKey)(context, arguments[1], read_and_write);
    CALL(int, ModuleTypeSetValue)(key, type, (void *)1);
    CALL(void, CloseKey)(key);
    return CALL(int, ReplyWithLongLong)(context, 1LL);
}

int RedisModule_OnLoad(void **context) {
    void *methods[] = {(void *)1, load, save, 0, 0, 0, release};
    find = context[0];
    CALL(void, SetModuleAttribs)(context, "ReJSON", VERSION, 1);
    type = CALL(void *, CreateDataType)(context, "ReJSON-RL", ENCODING, methods);
    return !type || CALL(int, CreateCommand)(context, "JSON.ADD", add, "write", 1, 1, 1);
}
