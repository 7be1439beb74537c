import { randomUUID } from 'node:crypto';
import { finished } from 'node:stream/promises';
import type { TestContext } from 'node:test';
import { HelperPtys } from '../../src/drivers/pty/helper-pty.ts';
import type { Pty, PtyExit, TerminalCommand, TerminalSize } from '../../src/drivers/pty/ports.ts';
import { createSystemClock } from '../../src/lib/system/clock.ts';
import { timeoutMs } from '../support/until.ts';

/** A terminal as a person at it sees it. */
export class Screen {
  readonly pty: Pty;
  text = '';
  /** Resolves when the command is gone and all that it printed is in `text`: they come on different ways. */
  readonly ended: Promise<PtyExit>;
  /** Where the text was when something was typed last. */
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
    const mark = randomUUID().slice(0, 8);
    this.type(`echo "$((40+2))${mark}"; ${command}; echo "$((1+1))${mark}"\r`);
    const [, printed = ''] = await this.see(new RegExp(`42${mark}\\r?\\n([^]*?)2${mark}\\r?\\n`));
    return printed.replaceAll('\r', '').trimEnd();
  }

  /**
   * Resolves when the screen has shown something like it since the last typing: what stood there
   * before is no answer, and keys typed too early meet a shell that is still setting its terminal.
   */
  async see(pattern: RegExp): Promise<RegExpExecArray> {
    const late = Promise.withResolvers<never>();
    const timer = setTimeout(
      () =>
        late.reject(new Error(`not seen: ${pattern} in ${JSON.stringify(this.text.slice(-2000))}`)),
      timeoutMs,
    );
    try {
      for (;;) {
        const found = pattern.exec(this.text.slice(this.#typedAt));
        if (found) return found;
        await Promise.race([this.#changed.promise, late.promise]);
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
