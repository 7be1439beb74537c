import type { Pointer } from 'bun:ffi';
import { closeSync, constants, fchownSync, openSync, statfsSync, writeSync } from 'node:fs';
import { endianness } from 'node:os';
import { Readable, type Writable } from 'node:stream';
import type { Clock } from '../../lib/ports/clock.ts';
import { pause } from '../../lib/system/clock.ts';
import { openCLibrary } from '../../lib/system/libc.ts';
import type { TerminalCommand, TerminalSize } from './ports.ts';

/** The few calls of the C library for which the runtime has no door. */
const library = openCLibrary({
  ioctl: { args: ['int', 'u64', 'ptr'], returns: 'int' },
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
/** O_CLOEXEC (asm-generic/fcntl.h), which the runtime does not name. */
const closeOnExec = 0x80000;
/** linux/nsfs.h: NS_GET_PARENT. */
const parentNamespace = 0xb702;

/** ioctl(2). Throws with the name of what failed. */
function control(
  fd: number,
  request: number,
  data: Uint8Array | number | null,
  what: string,
): number {
  // An integer stands where others have an address.
  const result = library.ioctl(fd, request, typeof data === 'number' ? (data as Pointer) : data);
  if (result >= 0) return result;
  throw new Error(what);
}

function view(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

const isLittle = endianness() === 'LE';

export interface TerminalPair {
  readonly masterFd: number;
  /** The command's side; to be closed here once the command has it. */
  readonly slaveFd: number;
  /** `pts/5` */
  readonly name: string;
}

/**
 * Opens a pseudo terminal (pts(4)). The runtime opens with O_CLOEXEC, so that no child gets a master.
 * Reading the master never blocks, and neither does writing.
 */
export function openTerminal(size: TerminalSize, within?: TerminalCommand['within']): TerminalPair {
  const masterFd = openMaster(within?.pid);
  try {
    const integer = new Uint8Array(4);
    control(masterFd, requests.lock, integer, 'the terminal stays locked');
    control(masterFd, requests.number, integer, 'the terminal has no number');
    setTerminalSize(masterFd, size);
    const name = `pts/${view(integer).getInt32(0, isLittle)}`;
    const { O_RDWR, O_NOCTTY } = constants;
    if (within === undefined) {
      return { masterFd, slaveFd: openSync(`/dev/${name}`, O_RDWR | O_NOCTTY), name };
    }
    // By its name another one would be found, outside of its sandbox.
    const flags = O_RDWR | O_NOCTTY | closeOnExec;
    const slaveFd = control(masterFd, requests.openPeer, flags, 'the terminal has no other side');
    // The user of the sandbox may open it again.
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

/** The kernel tells the programs in the foreground (SIGWINCH). */
export function setTerminalSize(masterFd: number, { columns, rows }: TerminalSize): void {
  // struct winsize: rows, columns, and two fields that nobody uses.
  const size = new Uint8Array(8);
  view(size).setUint16(0, rows, isLittle);
  view(size).setUint16(2, columns, isLittle);
  control(masterFd, requests.setSize, size, 'the terminal cannot be resized');
}

/** A descriptor of the user namespace above this one (ioctl_ns(2)). */
export function parentOfNamespace(namespaceFd: number): number {
  return control(namespaceFd, parentNamespace, null, 'the namespace has no parent');
}

/** How often a program that does not read what was typed is asked again: nothing waits for room there. */
const retryMs = 5;

/** The master side of a pseudo terminal. */
export class TerminalMaster {
  readonly #fd: number;
  readonly #clock: Clock;
  readonly #screen: Readable;
  #isClosed = false;

  /** @param fd open, and closed by `close` */
  constructor(fd: number, clock: Clock) {
    this.#fd = fd;
    this.#clock = clock;
    this.#screen = Readable.fromWeb(Bun.file(fd).stream());
  }

  resize(size: TerminalSize): void {
    if (!this.#isClosed) setTerminalSize(this.#fd, size);
  }

  /**
   * Carries bytes both ways, at the pace of the slower side. `hungUp` resolves when nobody types or looks
   * any more, `emptied` when no program has the terminal open and all that was printed has come.
   */
  carry(keys: Readable, shown: Writable): { hungUp: Promise<void>; emptied: Promise<void> } {
    const screen = this.#screen;
    const emptied = new Promise<void>((resolve) => {
      // EIO is how a master says that nobody has the other side open.
      screen.once('error', () => resolve());
      screen.once('close', () => resolve());
    });
    const unseen = new Promise<void>((resolve) => shown.once('error', () => resolve()));
    screen.on('data', (bytes: Buffer) => {
      if (shown.write(bytes)) return;
      screen.pause();
      shown.once('drain', () => screen.resume());
    });
    return { hungUp: Promise.race([unseen, this.#type(keys)]), emptied };
  }

  /** Hangs up: the kernel tells the programs on the terminal (SIGHUP). Idempotent. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#screen.destroy();
    closeSync(this.#fd);
  }

  async #type(keys: Readable): Promise<void> {
    try {
      // A pipe without an encoding yields buffers.
      for await (const bytes of keys as AsyncIterable<Buffer>) await this.#write(bytes);
    } catch {
      // Cut off or ended, it is the same: nobody types any more.
    }
  }

  async #write(bytes: Buffer): Promise<void> {
    for (let at = 0; at < bytes.length && !this.#isClosed; ) {
      try {
        at += writeSync(this.#fd, bytes, at);
      } catch (error) {
        if (!(error instanceof Error && 'code' in error && error.code === 'EAGAIN')) throw error;
        await pause(this.#clock, retryMs);
      }
    }
  }
}
