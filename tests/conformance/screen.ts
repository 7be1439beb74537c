/** Test helper that types into a pseudo-terminal and waits for its output. */
import { randomUUID } from 'node:crypto';
import { finished } from 'node:stream/promises';
import type { TestContext } from 'node:test';
import { HelperPtys } from '../../src/execution/pty/helper-pty.ts';
import type { Pty, PtyExit, TerminalCommand, TerminalSize } from '../../src/execution/pty/ports.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { timeoutMs } from '../support/until.ts';

/** A pseudo-terminal and the text that it has displayed. */
export class Screen {
  readonly pty: Pty;
  text = '';
  /**
   * Resolves once the command has exited and all its output is in `text`. The two arrive
   * separately.
   */
  readonly ended: Promise<PtyExit>;
  /** Length of `text` at the last call of `type`. */
  #typedAt = 0;
  #changed = Promise.withResolvers<void>();

  constructor(pty: Pty) {
    this.pty = pty;
    this.ended = finished(pty.output).then(
      () => pty.ended,
      () => pty.ended,
    );
    pty.output.setEncoding('utf8').on('data', (text: string) => {
      this.text += text;
      this.#changed.resolve();
      this.#changed = Promise.withResolvers();
    });
  }

  type(keys: string): void {
    this.#typedAt = this.text.length;
    this.pty.input.write(keys);
  }

  /** Types a command and resolves with what it printed, without echo and prompt. */
  async run(command: string): Promise<string> {
    const marker = randomUUID().slice(0, 8);
    this.type(`echo "$((40+2))${marker}"; ${command}; echo "$((1+1))${marker}"\r`);
    const [, printed = ''] = await this.waitFor(
      new RegExp(`42${marker}\\r?\\n([^]*?)2${marker}\\r?\\n`),
    );
    return printed.replaceAll('\r', '').trimEnd();
  }

  /**
   * Waits for the pattern in the output since the last `type`. Earlier output is ignored: it is not
   * a response, and matching it would let a test type while the shell is still configuring its
   * terminal.
   */
  async waitFor(pattern: RegExp): Promise<RegExpExecArray> {
    const timeout = Promise.withResolvers<never>();
    const timer = setTimeout(
      () =>
        timeout.reject(
          new Error(
            `timed out waiting for ${pattern} in ${JSON.stringify(this.text.slice(-2000))}`,
          ),
        ),
      timeoutMs,
    );
    try {
      for (;;) {
        const found = pattern.exec(this.text.slice(this.#typedAt));
        if (found) return found;
        await Promise.race([this.#changed.promise, timeout.promise]);
      }
    } finally {
      clearTimeout(timer);
    }
  }
}

export const ptys = new HelperPtys({ clock: createSystemClock(), newMark: () => randomUUID() });

/** Runs a command on a terminal that is closed after the test. */
export async function openScreen(
  t: TestContext,
  command: Partial<TerminalCommand> = {},
  size: TerminalSize = { columns: 90, rows: 30 },
): Promise<Screen> {
  const pty = await ptys.open(
    {
      argv: ['/bin/bash', '--norc', '-i'],
      env: { PATH: '/usr/local/bin:/usr/bin:/bin', TERM: 'dumb', PS1: '$ ' },
      directory: '/',
      ...command,
    },
    size,
  );
  t.after(() => pty.close());
  return new Screen(pty);
}
