/** Pseudo-terminal and namespace operations that need the C library. */
import type { Pointer } from 'bun:ffi';
import {
  closeSync,
  constants,
  fchmodSync,
  fchownSync,
  openSync,
  statfsSync,
  writeSync,
} from 'node:fs';
import { endianness } from 'node:os';
import { Readable, type Writable } from 'node:stream';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import { openCLibrary } from '../../lib/system/libc.ts';
import type { TerminalCommand, TerminalSize } from './ports.ts';

/** C library calls that the runtime does not expose. */
const library = openCLibrary({
  ioctl: { args: ['int', 'u64', 'ptr'], returns: 'int' },
  pipe2: { args: ['ptr', 'int'], returns: 'int' },
});

/** asm-generic/ioctls.h, which x86, ARM and RISC-V share. */
const requests = {
  setSize: 0x5414,
  number: 0x80045430,
  lock: 0x40045431,
  openPeer: 0x5441,
} as const;
/** linux/magic.h: DEVPTS_SUPER_MAGIC. */
const devptsType = 0x1cd1;
/** O_CLOEXEC (asm-generic/fcntl.h), which the runtime does not export. */
const closeOnExec = 0x80000;
/** linux/nsfs.h: NS_GET_PARENT. */
const parentNamespace = 0xb702;
/** linux/nsfs.h: NS_GET_USERNS. */
const owningNamespace = 0xb701;

/** Calls ioctl(2). On failure, throws an error with the given message. */
function control(
  fd: number,
  request: number,
  data: Uint8Array | number | null,
  errorMessage: string,
): number {
  // Some requests take an integer in place of the pointer.
  const result = library.ioctl(fd, request, typeof data === 'number' ? (data as Pointer) : data);
  if (result >= 0) return result;
  throw new Error(errorMessage);
}

function view(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

const isLittle = endianness() === 'LE';

export interface TerminalPair {
  readonly masterFd: number;
  /** The command's side. The caller closes it once the command has inherited it. */
  readonly slaveFd: number;
  /** The device name, such as `pts/5`. */
  readonly name: string;
}

/**
 * Opens a pseudo-terminal (pts(4)). The master is non-blocking, and no child inherits it because
 * the runtime opens files with O_CLOEXEC.
 */
export function openTerminal(size: TerminalSize, within?: TerminalCommand['within']): TerminalPair {
  const masterFd = openMaster(within?.pid);
  try {
    const integer = new Uint8Array(4);
    control(masterFd, requests.lock, integer, 'cannot unlock the terminal');
    control(masterFd, requests.number, integer, 'cannot get the terminal number');
    setTerminalSize(masterFd, size);
    const name = `pts/${view(integer).getInt32(0, isLittle)}`;
    const { O_RDWR, O_NOCTTY } = constants;
    if (within === undefined) {
      return { masterFd, slaveFd: openSync(`/dev/${name}`, O_RDWR | O_NOCTTY), name };
    }
    // Open the slave through the master. On the host, its name would refer to a different terminal.
    const flags = O_RDWR | O_NOCTTY | closeOnExec;
    const slaveFd = control(masterFd, requests.openPeer, flags, 'cannot open the terminal slave');
    // Let the sandbox's user reopen the terminal.
    fchownSync(slaveFd, within.uid, within.uid);
    return { masterFd, slaveFd, name };
  } catch (error) {
    closeSync(masterFd);
    throw error;
  }
}

/**
 * Opens a terminal master of the host, or of the sandbox that contains `pid`. The task may control the
 * sandbox's /dev, and a symbolic link there would resolve against the host's root. This function therefore
 * follows no links, and opens a file only after it has verified that the directory is a devpts mount.
 */
function openMaster(pid: number | undefined): number {
  const { O_RDONLY, O_RDWR, O_NOCTTY, O_NONBLOCK, O_DIRECTORY, O_NOFOLLOW } = constants;
  const flags = O_RDWR | O_NOCTTY | O_NONBLOCK;
  if (pid === undefined) return openSync('/dev/ptmx', flags);
  const opened: number[] = [];
  try {
    let directory = `/proc/${pid}/root`;
    for (const name of ['dev', 'pts']) {
      const fd = openSync(`${directory}/${name}`, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
      opened.push(fd);
      directory = `/proc/self/fd/${fd}`;
    }
    if (statfsSync(directory).type !== devptsType) {
      throw new Error('/dev/pts in the sandbox is not a devpts mount');
    }
    return openSync(`${directory}/ptmx`, flags | O_NOFOLLOW);
  } finally {
    for (const fd of opened) closeSync(fd);
  }
}

/** Sets the window size. The kernel sends SIGWINCH to the foreground process group. */
export function setTerminalSize(masterFd: number, { columns, rows }: TerminalSize): void {
  // struct winsize: rows, columns, and two unused fields.
  const size = new Uint8Array(8);
  view(size).setUint16(0, rows, isLittle);
  view(size).setUint16(2, columns, isLittle);
  control(masterFd, requests.setSize, size, 'the terminal cannot be resized');
}

/** Creates a pipe that a process of any user can reopen through its own descriptor, as `/dev/stdout`. */
export function createPipe(): { readonly readFd: number; readonly writeFd: number } {
  const fds = new Int32Array(2);
  if (library.pipe2(fds, closeOnExec) < 0) throw new Error('cannot create a pipe');
  const [readFd = -1, writeFd = -1] = fds;
  fchmodSync(readFd, 0o666);
  return { readFd, writeFd };
}

/** Opens the parent of a user namespace and returns its descriptor (ioctl_ns(2)). */
export function parentOfNamespace(namespaceFd: number): number {
  return control(namespaceFd, parentNamespace, null, 'the namespace has no parent');
}

/** Opens the user namespace that owns a namespace, and returns its descriptor. */
export function ownerOfNamespace(namespaceFd: number): number {
  return control(namespaceFd, owningNamespace, null, 'the namespace belongs to another user');
}

/**
 * Retry interval when the terminal's input buffer is full. There is no notification when it drains.
 */
const retryMs = 5;

/** The master side of a pseudo terminal. */
export class TerminalMaster {
  readonly #fd: number;
  readonly #clock: Clock;
  readonly #screen: Readable;
  #isClosed = false;

  /** @param fd An open master descriptor, which `close` closes. */
  constructor(fd: number, clock: Clock) {
    this.#fd = fd;
    this.#clock = clock;
    this.#screen = Readable.fromWeb(Bun.file(fd).stream());
  }

  resize(size: TerminalSize): void {
    if (!this.#isClosed) setTerminalSize(this.#fd, size);
  }

  /**
   * Relays bytes in both directions, with backpressure. `hungUp` resolves when the client's input
   * ends or its output fails. `emptied` resolves when no program has the terminal open and all
   * output has been read.
   */
  relay(input: Readable, output: Writable): { hungUp: Promise<void>; emptied: Promise<void> } {
    const screen = this.#screen;
    const emptied = new Promise<void>((resolve) => {
      // Reading the master fails with EIO once no process has the slave open.
      screen.once('error', () => resolve());
      screen.once('close', () => resolve());
    });
    const outputFailed = new Promise<void>((resolve) => output.once('error', () => resolve()));
    screen.on('data', (bytes: Buffer) => {
      if (output.write(bytes)) return;
      screen.pause();
      output.once('drain', () => screen.resume());
    });
    return { hungUp: Promise.race([outputFailed, this.#forwardInput(input)]), emptied };
  }

  /**
   * Closes the master, which makes the kernel send SIGHUP to the programs on the terminal.
   * Idempotent.
   */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#screen.destroy();
    closeSync(this.#fd);
  }

  async #forwardInput(input: Readable): Promise<void> {
    try {
      // A pipe without an encoding yields buffers.
      for await (const bytes of input as AsyncIterable<Buffer>) await this.#write(bytes);
    } catch {
      // An error ends the input, just like EOF.
    }
  }

  async #write(bytes: Buffer): Promise<void> {
    for (let at = 0; at < bytes.length && !this.#isClosed;) {
      try {
        at += writeSync(this.#fd, bytes, at);
      } catch (error) {
        if (!(error instanceof Error && 'code' in error && error.code === 'EAGAIN')) throw error;
        await pause(this.#clock, retryMs);
      }
    }
  }
}
