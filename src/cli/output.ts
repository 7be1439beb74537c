/** Writing to stdout and stderr: backpressure, colours and sanitising of task output. */
import { MusterError } from '../lib/errors.ts';
import { printable } from '../lib/printable.ts';
import { hasLostTerminal, type OutputStream } from './environment.ts';

/** Thrown when the output can no longer be written. It ends the command. */
export class OutputClosed extends Error {
  /**
   * The write error to report. Undefined if the reader closed the pipe (`muster … | head`), in
   * which case the command exits silently.
   */
  readonly failure: MusterError | undefined;

  constructor(failure?: MusterError) {
    super('the output is closed');
    this.name = 'OutputClosed';
    this.failure = failure;
  }

  /** Whether the reader has closed the pipe, for a reason other than the loss of its terminal. */
  get isDeliberate(): boolean {
    return this.failure === undefined && !hasLostTerminal();
  }
}

/**
 * Matches a control character, plus the rest of a colour (SGR) or erase-line sequence after ESC.
 */
const controlSequencePattern = /\p{Cc}(\[[\d;:]{0,40}[mK])?/gu;
/** Matches an incomplete colour or erase-line sequence after ESC. */
const partialSequence = /^(\[[\d;:]{0,40})?$/;

function sanitise(found: string, colour = ''): string {
  const [control = ''] = found;
  if ('\b\t\n\r'.includes(control) || (control === '\x1b' && colour !== '')) return found;
  return printable(control) + colour;
}

/** Wraps stdout or stderr, with backpressure and terminal detection. */
export class Output {
  readonly #stream: OutputStream;
  /** Whether colour is enabled. */
  readonly color: boolean;
  readonly #decoder = new TextDecoder();
  #pendingEscape = '';
  /** Whether to discard what cannot be written because the terminal has been closed. */
  outlivesTerminal = false;

  constructor(stream: OutputStream, color: boolean) {
    this.#stream = stream;
    this.color = color && this.isTty;
  }

  get isTty(): boolean {
    return this.#stream.isTTY ?? false;
  }

  /** Terminal width, or undefined if the stream is not a terminal. */
  get columns(): number | undefined {
    // A serial console or `script` reports 0.
    return (this.isTty && this.#stream.columns) || undefined;
  }

  /** Resolves when the bytes have been written. Rejects with OutputClosed. */
  async write(data: string | Uint8Array): Promise<void> {
    if (data.length === 0) return;
    await new Promise<void>((resolve, reject) => {
      this.#stream.write(data, (error) =>
        error && !(this.outlivesTerminal && this.isTty) ? reject(closedBy(error)) : resolve(),
      );
    });
  }

  /**
   * Writes a task's output. Files and pipes receive it unchanged. A terminal receives only text and
   * colours; other escape sequences are shown as `\x1b`, because they could set the clipboard or
   * inject input into the shell.
   */
  async writeTaskOutput(bytes: Uint8Array): Promise<void> {
    if (!this.isTty) return await this.write(bytes);
    const text = this.#pendingEscape + this.#decoder.decode(bytes, { stream: true });
    const escape = text.lastIndexOf('\x1b');
    const isPartial = escape >= 0 && partialSequence.test(text.slice(escape + 1));
    this.#pendingEscape = isPartial ? text.slice(escape) : '';
    await this.write(
      text
        .slice(0, text.length - this.#pendingEscape.length)
        .replace(controlSequencePattern, sanitise),
    );
  }
}

function closedBy(error: Error): OutputClosed {
  const code = 'code' in error ? error.code : '';
  if (code === 'EPIPE' || code === 'ERR_STREAM_DESTROYED') return new OutputClosed();
  return new OutputClosed(
    new MusterError(code === 'ENOSPC' ? 'STORAGE_FULL' : 'INTERNAL', 'cannot write the output', {
      details: error.message,
      suggestion: 'check the file or device that the output is redirected to',
    }),
  );
}

/** The meaning of a colour. Colour is never the only indicator: the text conveys the same. */
export type Tone = 'plain' | 'ok' | 'warning' | 'danger' | 'off' | 'strong';

/** ECMA-48 codes that start and end green, yellow, red, grey and bold. */
const colours: Readonly<Record<Exclude<Tone, 'plain'>, readonly [begin: number, end: number]>> = {
  ok: [32, 39],
  warning: [33, 39],
  danger: [31, 39],
  off: [90, 39],
  strong: [1, 22],
};

/** Colours text by tone, if colour is enabled. */
export type Paint = (tone: Tone, text: string) => string;

export function painter({ color }: Pick<Output, 'color'>): Paint {
  return (tone, text) => {
    if (!color || tone === 'plain') return text;
    const [begin, end] = colours[tone];
    return `\x1b[${begin}m${text}\x1b[${end}m`;
  };
}
