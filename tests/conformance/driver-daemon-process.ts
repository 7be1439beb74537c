/** Controls the test daemon (`driver-daemon.ts`) in a child process. */
import { type ChildProcessByStdio, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import type { Readable, Writable } from 'node:stream';
import type { DriverSubject } from './driver-world.ts';

/**
 * An event from `driver-daemon.ts`. The key is the event name, and the value is a task id or a
 * list.
 */
type DaemonEvent = Readonly<Record<string, unknown>>;

/** A test daemon that receives commands and reports events as JSON lines. */
export class DaemonProcess {
  readonly #child: ChildProcessByStdio<Writable, Readable, null>;
  readonly #events: DaemonEvent[] = [];
  #wake = Promise.withResolvers<void>();

  constructor(subject: DriverSubject, root: string) {
    const [program, ...args] = subject.daemonCommand;
    this.#child = spawn(program, [...args, root], { stdio: ['pipe', 'pipe', 'inherit'] });
    this.#child.stdin.on('error', () => undefined);
    const lines = createInterface({ input: this.#child.stdout });
    lines.on('line', (line) => {
      // `driver-daemon.ts` writes only events to stdout.
      this.#events.push(JSON.parse(line) as DaemonEvent);
      this.#notify();
    });
    this.#child.on('exit', () => this.#notify());
  }

  #notify(): void {
    this.#wake.resolve();
    this.#wake = Promise.withResolvers<void>();
  }

  send(command: unknown): void {
    this.#child.stdin.write(`${JSON.stringify(command)}\n`);
  }

  /** Waits for an event and returns its value. Events received before the call also match. */
  async waitForEvent(name: string, value?: unknown): Promise<unknown> {
    for (;;) {
      const event = this.#events.find(
        (candidate) => name in candidate && (value === undefined || candidate[name] === value),
      );
      if (event) return event[name];
      if (this.#child.exitCode !== null)
        throw new Error(`the daemon exited before the "${name}" event`);
      await this.#wake.promise;
    }
  }

  /** Sends SIGKILL, so that the daemon cannot clean up, and waits for it to exit. */
  async kill(): Promise<void> {
    if (this.#child.exitCode !== null || this.#child.signalCode !== null) return;
    const ended = once(this.#child, 'exit');
    this.#child.kill('SIGKILL');
    await ended;
  }
}
