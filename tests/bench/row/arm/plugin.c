// A plugin for qemu-aarch64 that counts the instructions of all threads of the emulated program.
//
// Its arguments, in this order:
//   count=FILE     holds the running total, as 64 bits in the host's byte order
//   crypto=on|off  whether the program is told that the processor has AES and SHA instructions

#include <elf.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

// Version 1 of qemu-plugin.h, which Debian does not package.
struct block;
struct instruction;
enum { NO_REGISTERS = 0, LOADS_AND_STORES = 3 };
void qemu_plugin_register_vcpu_tb_trans_cb(uint64_t id, void (*)(uint64_t, struct block *));
void qemu_plugin_register_vcpu_tb_exec_cb(struct block *, void (*)(unsigned, void *), int, void *);
void qemu_plugin_register_vcpu_mem_cb(
    struct instruction *, void (*)(unsigned, uint32_t, uint64_t, void *), int, int, void *);
size_t qemu_plugin_tb_n_insns(const struct block *);
struct instruction *qemu_plugin_tb_get_insn(const struct block *, size_t index);
uint64_t qemu_plugin_insn_vaddr(const struct instruction *);
void *qemu_plugin_insn_haddr(const struct instruction *);
int qemu_plugin_version = 1;

// AES, PMULL, SHA1 and SHA2 in Linux's AT_HWCAP.
enum { HWCAP_CRYPTO = 0xf << 3 };

static uint64_t *total;
static bool must_hide_crypto;

// Every processor model of QEMU has the cryptographic extension, which a Raspberry Pi 3 or 4 lacks.
// Programs detect it in the auxiliary vector, so it is cleared there. The first memory access of a
// static program is to its stack, just below that vector.
static void hide_crypto(unsigned cpu, uint32_t access, uint64_t address, void *guest_base) {
    if (!must_hide_crypto) return;
    must_hide_crypto = false;
    uint64_t *entry = (uint64_t *)(((uintptr_t)guest_base + address) & ~(uintptr_t)7);
    while (entry[0] != AT_PAGESZ || entry[1] != (uint64_t)getpagesize()) entry++;
    while (entry[0] != AT_HWCAP) entry += 2;
    entry[1] &= ~(uint64_t)HWCAP_CRYPTO;
}

static void count(unsigned cpu, void *instructions) {
    __atomic_fetch_add(total, (uintptr_t)instructions, __ATOMIC_RELAXED);
}

static void instrument(uint64_t id, struct block *block) {
    size_t length = qemu_plugin_tb_n_insns(block);
    qemu_plugin_register_vcpu_tb_exec_cb(block, count, NO_REGISTERS, (void *)length);
    for (size_t index = 0; must_hide_crypto && index < length; index++) {
        struct instruction *it = qemu_plugin_tb_get_insn(block, index);
        char *base = (char *)qemu_plugin_insn_haddr(it) - qemu_plugin_insn_vaddr(it);
        qemu_plugin_register_vcpu_mem_cb(it, hide_crypto, NO_REGISTERS, LOADS_AND_STORES, base);
    }
}

int qemu_plugin_install(uint64_t id, const void *info, int argc, char **argv) {
    if (argc != 2 || strncmp(argv[0], "count=", strlen("count=")) != 0) return -1;
    must_hide_crypto = strcmp(argv[1], "crypto=off") == 0;
    int file = open(argv[0] + strlen("count="), O_RDWR | O_CREAT | O_TRUNC, 0600);
    if (file < 0 || ftruncate(file, sizeof *total) != 0) return -1;
    total = mmap(NULL, sizeof *total, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
    if (total == MAP_FAILED) return -1;
    qemu_plugin_register_vcpu_tb_trans_cb(id, instrument);
    return 0;
}
