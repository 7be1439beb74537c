import { MusterError } from '../lib/errors.ts';
import { printable } from '../lib/printable.ts';
import type { OutputStream } from './environment.ts';

/** Our output cannot be written any more, which ends the command. */
export class OutputClosed extends Error {
  /** Undefined when its reader went away (`muster … | head`): that is no failure, and ends in silence. */
  readonly failure: MusterError | undefined;

  constructor(failure?: MusterError) {
    super('the output is closed');
    this.name = 'OutputClosed';
    this.failure = failure;
  }
}

/** Any control character, and what stands behind it if it is ESC and begins a colour or "clear this line". */
const controls = /\p{Cc}(\[[\d;:]{0,40}[mK])?/gu;
/** What follows ESC while it may still become one of these. */
const halfColour = /^(\[[\d;:]{0,40})?$/;

function harmless(found: string, colour = ''): string {
  const [control = ''] = found;
  if ('\b\t\n\r'.includes(control) || (control === '\x1b' && colour !== '')) return found;
  return printable(control) + colour;
}

/** stdout or stderr: waits for slow readers, and knows whether a person looks at it. */
export class Output {
  readonly #stream: OutputStream;
  /** May it be coloured? */
  readonly color: boolean;
  readonly #decoder = new TextDecoder();
  #cut = '';

  constructor(stream: OutputStream, color: boolean) {
    this.#stream = stream;
    this.color = color && this.isTty;
  }

  get isTty(): boolean {
    return this.#stream.isTTY ?? false;
  }

  /** Columns of the terminal; undefined when it is none. */
  get columns(): number | undefined {
    return this.isTty ? this.#stream.columns : undefined;
  }

  /** Resolves when the bytes have left. Rejects with OutputClosed. */
  async write(data: string | Uint8Array): Promise<void> {
    if (data.length === 0) return;
    await new Promise<void>((resolve, reject) => {
      this.#stream.write(data, (error) => (error ? reject(closedBy(error)) : resolve()));
    });
  }

  /**
   * What a task has written. Files and pipes get every byte. A terminal would also obey it, and fill the
   * clipboard, or type an answer into the shell: it gets text and colours, and sees the rest as `\x1b`.
   */
  async writeOfTask(bytes: Uint8Array): Promise<void> {
    if (!this.isTty) return await this.write(bytes);
    const text = this.#cut + this.#decoder.decode(bytes, { stream: true });
    const escape = text.lastIndexOf('\x1b');
    const isCut = escape >= 0 && halfColour.test(text.slice(escape + 1));
    this.#cut = isCut ? text.slice(escape) : '';
    await this.write(text.slice(0, text.length - this.#cut.length).replace(controls, harmless));
  }
}

function closedBy(error: Error): OutputClosed {
  const code = 'code' in error ? error.code : '';
  if (code === 'EPIPE' || code === 'ERR_STREAM_DESTROYED') return new OutputClosed();
  return new OutputClosed(
    new MusterError(
      code === 'ENOSPC' ? 'STORAGE_FULL' : 'INTERNAL',
      'the output cannot be written',
      {
        details: error.message,
        suggestion: 'see where it is redirected to',
      },
    ),
  );
}

/** What a colour means; it never says anything that a word beside it does not. */
export type Tone = 'plain' | 'ok' | 'warning' | 'danger' | 'off' | 'strong';

/** ECMA-48: what begins and ends green, yellow, red, grey and bold. */
const colours: Readonly<Record<Exclude<Tone, 'plain'>, readonly [begin: number, end: number]>> = {
  ok: [32, 39],
  warning: [33, 39],
  danger: [31, 39],
  off: [90, 39],
  strong: [1, 22],
};

/** Gives a text the colour of its meaning, where there are colours. */
export type Paint = (tone: Tone, text: string) => string;

export function painter({ color }: Pick<Output, 'color'>): Paint {
  return (tone, text) => {
    if (!color || tone === 'plain') return text;
    const [begin, end] = colours[tone];
    return `\x1b[${begin}m${text}\x1b[${end}m`;
  };
}
