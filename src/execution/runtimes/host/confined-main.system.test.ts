/**
 * Tests the confinement helper with the kernel's Landlock, and as the kernels of older distributions have it.
 */
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { writeTree } from '../../../core/tasks/testing.ts';
import { confinementHint } from '../../../core/worker/model/confinement-hint.ts';
import { findSystemDirectories } from '../bubblewrap/system-view.ts';
import type { ConfinementRules } from './confined-main.ts';
import { confinementCommand, confinementFiles } from './confinement.ts';

const root = mkdtempSync(join(tmpdir(), 'muster-landlock-'));
const work = join(root, 'work');
writeTree(root, {
  'work/a/file': '',
  'work/Makefile': 'all: b c\nb c:\n\t@$(MAKE) -s leaf\nleaf:\n\t@echo ok\n',
  'tools/bin': 'tool',
  'tools/node/key': 'key',
  notes: 'notes',
});
// These stand for the node's socket, a session bus and a database on the machine.
const abstractName = `bus-${randomUUID()}`;
const servers = [
  createServer().listen(join(root, 'node.sock')),
  createServer().listen(`\0${abstractName}`),
  createServer().listen(0, '127.0.0.1'),
];
await Promise.all(servers.map((server) => once(server, 'listening')));
const { port } = Object(servers[2]?.address());
after(() => {
  for (const server of servers) server.close();
  rmSync(root, { recursive: true });
});
const system = await findSystemDirectories();

/** Occupies the process's one seccomp listener, as WSL and LXD do, and executes its arguments. */
const withoutSupervisor = `
import ctypes, os, platform, struct, sys
libc = ctypes.CDLL(None)
allow = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0x7fff0000))
libc.prctl(38, 1, 0, 0, 0)
number = 317 if platform.machine() == "x86_64" else 277
os.set_inheritable(libc.syscall(number, 1, 8, struct.pack("HP", 1, ctypes.addressof(allow))), True)
os.execv(sys.argv[1], sys.argv[1:])`;

type Changes = Partial<ConfinementRules> & { readonly isUnsupervised?: boolean };

function run(command: readonly string[], { isUnsupervised, ...changes }: Changes) {
  const rules: ConfinementRules = {
    read: [...system, '/etc', '/proc', join(root, 'tools'), process.execPath],
    write: [work, '/dev/null', '/dev/urandom', '/dev/ptmx'],
    unlisted: ['/dev/shm'],
    hidden: [join(root, 'tools/node')],
    isOffline: true,
    ...changes,
  };
  writeFileSync(join(root, confinementFiles.rules), JSON.stringify(rules));
  const prefix = isUnsupervised ? ['/usr/bin/python3', '-c', withoutSupervisor] : [];
  const [program = '', ...args] = [...prefix, ...confinementCommand(root), ...command];
  const env = { PATH: '/usr/bin:/bin', TMPDIR: work };
  const { stdout, stderr, status, signal } = spawnSync(program, args, {
    cwd: work,
    env,
    encoding: 'utf8',
  });
  return { output: (stdout + stderr).trim(), status, signal };
}

/** Returns the name of the error that each Python statement raises, or `ok`. */
function outcomesOf(statements: readonly string[], changes: Changes): Record<string, string> {
  const source = `
import os, sys
from socket import *
def server(family, address):
    own = socket(family); own.bind(address); own.listen(0); return own
def reach(own, address=None):
    client = socket(own.family); client.connect(address or own.getsockname())
    client.send(b"x"); assert own.accept()[0].recv(1) == b"x"
    if own.family == AF_UNIX and isinstance(own.getsockname(), str): os.unlink(own.getsockname())
for statement in sys.argv[1:]:
    try: exec(statement); print("ok")
    except OSError as error: print(type(error).__name__)`;
  const lines = run(['/usr/bin/python3', '-I', '-c', source, ...statements], changes).output.split(
    '\n',
  );
  return Object.fromEntries(statements.map((statement, index) => [statement, lines[index] ?? '']));
}

function assertOutcomes(expected: Readonly<Record<string, string>>, changes: Changes): void {
  assert.deepEqual(outcomesOf(Object.keys(expected), changes), expected);
}

const denied = 'PermissionError';
const refused = 'ConnectionRefusedError';
const files = {
  'open("../tools/bin").read()': 'ok',
  'os.rename("a/file", "file"); os.rename("file", "a/file")': 'ok',
  'import multiprocessing; multiprocessing.Lock(); multiprocessing.Pipe()': 'ok',
  'open("../notes").read()': denied,
  'open("../tools/node/key").read()': denied,
  'open("../tools/bin", "a")': denied,
  'os.truncate("../notes", 0)': denied,
  'os.listdir("/dev/shm")': denied,
};
const cudaSocket =
  'own = socket(AF_UNIX, SOCK_SEQPACKET); own.bind("\\0cuda-%d" % os.getpid()); own.listen()';
const sockets = {
  'reach(server(AF_UNIX, "own.sock"))': 'ok',
  'reach(server(AF_UNIX, os.path.abspath("own.sock")))': 'ok',
  'reach(server(AF_UNIX, "\\0own-%d" % os.getpid()))': 'ok',
  'reach(server(AF_INET, ("127.0.0.1", 0)))': 'ok',
  'reach(server(AF_INET, ("", 0)))': 'ok',
  [cudaSocket]: 'ok',
  'socket(AF_UNIX).connect("missing.sock")': 'FileNotFoundError',
  'socket(AF_UNIX).connect("../node.sock")': denied,
  'os.symlink("../node.sock", name := "link-%d" % os.getpid()); socket(AF_UNIX).connect(name)':
    denied,
  [`socket(AF_UNIX).connect("\\0${abstractName}")`]: refused,
};
const hostServer = `socket().connect(("127.0.0.1", ${port}))`;

const pool = (method: string) => [
  ...['/usr/bin/python3', '-c'],
  `import multiprocessing as mp; context = mp.get_context("${method}")
with context.Pool(2) as pool, context.Manager() as manager: print(manager.list(pool.map(abs, [-1, -2])))`,
];

for (const [kernel, versionMax] of [
  ['Debian 12', 2],
  ['Ubuntu 24.04', 4],
  ['this kernel', Number.MAX_SAFE_INTEGER],
] as const) {
  describe(`with the Landlock of ${kernel}`, () => {
    test('a command reaches only the files that its rules name', () => {
      assertOutcomes(files, { versionMax });
      assert.equal(readFileSync(join(root, 'notes'), 'utf8'), 'notes');
    });

    test('an offline command reaches its own sockets and no others', () => {
      const network = {
        [hostServer]: refused,
        [`socket().sendto(b"x", MSG_FASTOPEN, ("127.0.0.1", ${port}))`]: denied,
        [`own = server(AF_INET, ("127.0.0.2", ${port})); ${hostServer}`]: refused,
        'socket(AF_INET, SOCK_DGRAM)': denied,
        'assert server(AF_INET, ("", 0)).getsockopt(SOL_SOCKET, SO_BINDTODEVICE, 16) == b"lo\\0"':
          'ok',
        'if_nameindex()': 'ok',
      };
      assertOutcomes({ ...sockets, ...network }, { versionMax });
    });

    test('an online command also reaches the network', () => {
      const network = {
        [hostServer]: 'ok',
        [`socket(AF_INET, SOCK_DGRAM).connect(("127.0.0.1", ${port}))`]: 'ok',
        '(idle := socket()).bind(("127.0.0.1", 0)); socket().connect(idle.getsockname())': refused,
      };
      assertOutcomes({ ...sockets, ...network }, { versionMax, isOffline: false });
    });

    test('multiprocessing, make -j and script work', () => {
      for (const method of ['fork', 'spawn', 'forkserver'])
        assert.equal(run(pool(method), { versionMax }).output, '[1, 2]', method);
      assert.equal(run(['/usr/bin/make', '-s', '-j2'], { versionMax }).output, 'ok\nok');
      const terminal = ['/usr/bin/script', '-qec', 'test -t 1 && echo terminal', '/dev/null'];
      assert.equal(run(terminal, { versionMax }).output, 'terminal');
    });
  });
}

test('an old Landlock allows no Unix datagram socket, which could send to any path', () => {
  const expected = {
    'socket(AF_UNIX, SOCK_DGRAM)': denied,
    'socketpair(AF_UNIX, SOCK_DGRAM)': denied,
  };
  assertOutcomes(expected, { versionMax: 4 });
});

test('a connection waits for room in the backlog, and a signal handler can end the wait', () => {
  const full = 'own = server(AF_UNIX, ""); (first := socket(AF_UNIX)).connect(own.getsockname())';
  const second = 'socket(AF_UNIX).connect(own.getsockname())';
  const alarm =
    'import signal; signal.signal(14, lambda *_: open("/missing")); signal.setitimer(0, 0.2)';
  const expected = {
    [`${full}; import threading; threading.Timer(0.2, own.accept).start(); ${second}`]: 'ok',
    [`${full}; ${alarm}; ${second}`]: 'FileNotFoundError',
  };
  assertOutcomes(expected, { versionMax: 4 });
});

test('the supervisor returns the command’s status, and outlives a request to terminate', () => {
  const statusOf = (script: string) => run(['/bin/sh', '-c', script], { versionMax: 4 }).status;
  assert.equal(statusOf('kill -TERM $PPID; exit 7'), 7);
  assert.equal(statusOf('kill -TERM $$'), 143);
});

describe('on a machine that permits no supervisor', () => {
  const changes = { versionMax: 4, isUnsupervised: true };

  test('a command reaches no other program, and CUDA can still listen', () => {
    const expected = {
      ...files,
      [cudaSocket]: 'ok',
      'socket(AF_UNIX).connect("../node.sock")': denied,
      [hostServer]: denied,
    };
    assertOutcomes(expected, changes);
  });

  test('multiprocessing fails at once, and the hint names the remedy', () => {
    for (const isOffline of [true, false]) {
      const { output, signal } = run(pool('forkserver'), { ...changes, isOffline });
      assert.match(
        confinementHint(output, signal, isOffline) ?? output,
        /sockets.*sudo muster setup/,
      );
    }
  });
});
