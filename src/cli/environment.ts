import { write } from 'node:fs';
import type { Duplex } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { isatty } from 'node:tty';
import { promisify } from 'node:util';
import type { DaemonCode } from '../daemon/cli/launch.ts';

export type Environment = Readonly<Record<string, string | undefined>>;

/** Where output goes, and what is known of who reads it. */
export interface OutputStream {
  readonly isTTY?: boolean;
  /** Of a terminal. */
  readonly columns?: number;
  /** @param done when the bytes have left, or never will */
  write(data: string | Uint8Array, done: (error?: Error | null) => void): unknown;
}

/** Somebody elsewhere whose command line runs in this process: nothing of this machine is theirs. */
export interface Guest {
  /** A new connection to the API, on which the guest is known. */
  connect(): Duplex;
  /** Calls back when they press Ctrl-C, or are gone. Returns how to stop that. */
  onInterrupt(interrupt: () => void): () => void;
}

/** What a command line runs in. */
export interface CliContext {
  readonly env: Environment;
  readonly stdout: OutputStream;
  readonly stderr: OutputStream;
  /** Null: this process is that of the person who typed it. */
  readonly guest: Guest | null;
  /** Null: no node can be started, restored or examined here. */
  readonly daemonCode: DaemonCode | null;
}

const signals = ['SIGINT', 'SIGTERM'] as const;

/** How long work may take to remove what it has half done. */
const cleanUpMsMax = 2000;

/** The process that was started for one command line. */
export function ownProcess(daemonCode: DaemonCode): CliContext {
  const stdout = ownOutput('stdout', 1);
  const stderr = ownOutput('stderr', 2);
  return { env: process.env, stdout, stderr, guest: null, daemonCode };
}

const writeOnce = promisify(write);
/** How long is waited for a reader whose pipe is full, and does not wait itself. */
const fullMs = 10;

/**
 * Written by the system itself, and `done` when it has taken all. The runtime's own writer says so while a
 * piece still waits for a slow reader, who would lose it with the end of the command.
 */
function ownOutput(name: 'stdout' | 'stderr', descriptor: number): OutputStream {
  let last = Promise.resolve();
  const writeAll = async (bytes: Uint8Array) => {
    for (let at = 0; at < bytes.length; ) {
      try {
        at += (await writeOnce(descriptor, bytes, at)).bytesWritten;
      } catch (error) {
        if (!(error instanceof Error && 'code' in error && error.code === 'EAGAIN')) throw error;
        await delay(fullMs);
      }
    }
  };
  return {
    isTTY: isatty(descriptor),
    get columns() {
      return process[name].columns;
    },
    write(data, done) {
      const written = last.then(() => writeAll(Buffer.from(data)));
      last = written.catch(() => undefined);
      written.then(() => done(), done);
    },
  };
}

/**
 * From now on Ctrl-C does not end the command by itself, but calls back, each time.
 * Returns how to stop that.
 */
export function onInterrupt(
  guest: Guest | null,
  interrupt: (signal: NodeJS.Signals) => void,
): () => void {
  if (guest === null) {
    for (const signal of signals) process.on(signal, interrupt);
    return () => {
      for (const signal of signals) process.off(signal, interrupt);
    };
  }
  return guest.onInterrupt(() => interrupt('SIGINT'));
}

/**
 * Ctrl-C ends the command as ever, but first `work` is told, and removes what it has half done. Of a guest it
 * cuts the connections, which `work` notices by itself.
 */
export function cleaningUp<T>(
  guest: Guest | null,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const ending = new AbortController();
  if (guest !== null) return work(ending.signal);
  const release = onInterrupt(null, (signal) => {
    // A second one ends it at once.
    release();
    ending.abort();
    const end = () => process.kill(process.pid, signal);
    setTimeout(end, cleanUpMsMax);
    done.then(end, end);
  });
  const done = work(ending.signal);
  const unlessEnding = () => (ending.signal.aborted ? new Promise<never>(() => {}) : done);
  return done.then(unlessEnding, unlessEnding).finally(release);
}
