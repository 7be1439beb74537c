import { signal } from '@preact/signals';
import { readSse } from '../../src/client/sse.ts';
import { splitWords } from '../../src/lib/command-text.ts';
import { ApiError, call, isSignedOut, toApiError } from '../api/api.ts';
import { readSaved, save } from '../api/saved.ts';
import { afterSubmit, insertText, type Line, newLine, pressKey } from '../pure/line-editor.ts';
import type { ThemeName } from '../pure/terminal-themes.ts';
import { Screen } from './screen.ts';

/** Each costs its node a process: of more, the shell that was left the longest ago is hung up. */
const shellsMax = 4;
const commandLine = JSON.stringify(null);

/** A screen and what runs on it. Both go on while the person looks at other pages. */
export class KeptTerminal {
  readonly screen: Screen;
  /** The shell has ended. */
  readonly isOver = signal(false);
  /** The person has no more to type at the command line: whoever shows it may close it. */
  onLeave: () => void = () => {};
  readonly #session: CommandSession | ShellSession;

  /** @param target null: the command line of the cluster */
  constructor(screen: Screen, target: ShellTarget | null) {
    this.screen = screen;
    this.#session =
      target === null
        ? new CommandSession(screen, () => this.onLeave())
        : new ShellSession(screen, target, () => {
            this.isOver.value = true;
          });
  }

  dispose(): void {
    this.#session.dispose();
    this.screen.dispose();
  }
}

/** By their targets, in the order in which they were looked at. */
const kept = new Map<string, KeptTerminal>();

/** Shows the terminal of a target in `place` as it was left, or a new one where none goes on. */
export function openTerminal(
  place: HTMLElement,
  target: ShellTarget | null,
  { title, theme }: { readonly title: string; readonly theme: ThemeName },
): KeptTerminal {
  const key = JSON.stringify(target);
  const known = kept.get(key);
  if (known?.isOver.value === false) {
    known.screen.showIn(place);
    kept.delete(key);
    kept.set(key, known);
    return known;
  }
  forget(key);
  const opened = new KeptTerminal(new Screen(place, theme, title), target);
  kept.set(key, opened);
  const shells = [...kept.keys()].filter((one) => one !== commandLine);
  for (const left of shells.slice(0, -shellsMax)) forget(left);
  return opened;
}

function forget(key: string): void {
  kept.get(key)?.dispose();
  kept.delete(key);
}

export type ShellTarget = { readonly task: string } | { readonly node: string };

/** What is pasted travels in pieces that the server takes. */
const pieceBytes = 64 << 10;

interface Last {
  readonly type?: unknown;
  readonly exit_code?: unknown;
  readonly message?: unknown;
  readonly details?: unknown;
  readonly suggestion?: unknown;
}

function endOf(exitCode: unknown): string {
  return typeof exitCode === 'number' ? `ended with ${exitCode}` : 'ended by a signal';
}

/** A shell somewhere in the cluster, on a screen. */
class ShellSession {
  readonly #screen: Screen;
  readonly #socket: WebSocket;
  #drawn: Promise<void> = Promise.resolve();
  #last: string | null = null;
  /** What is typed before the connection is there. */
  #early: (string | Uint8Array<ArrayBuffer>)[] = [];

  constructor(screen: Screen, target: ShellTarget, onEnd: () => void) {
    this.#screen = screen;
    const size = { columns: String(screen.columns), rows: String(screen.rows) };
    const query = new URLSearchParams({ ...target, ...size });
    this.#socket = new WebSocket(`wss://${window.location.host}/api/v1/attach?${query}`);
    this.#socket.binaryType = 'arraybuffer';
    this.#socket.addEventListener('message', ({ data }: MessageEvent<unknown>) =>
      this.#heard(data),
    );
    this.#socket.addEventListener('open', () => {
      for (const data of this.#early.splice(0)) this.#send(data);
    });
    this.#socket.addEventListener('close', () => {
      this.#show(
        `\r\n[${this.#last ?? 'refused, or the connection was cut: see Settings for your role'}]\r\n`,
      );
      onEnd();
    });
    screen.onInput((input) => this.#type(input));
    screen.onResize(() => {
      const { columns, rows } = screen;
      this.#send(JSON.stringify({ type: 'resize', columns, rows }));
    });
  }

  /** Hangs up. */
  dispose(): void {
    this.#socket.close();
  }

  #type(input: string): void {
    const bytes = new TextEncoder().encode(input);
    for (let at = 0; at < bytes.length; at += pieceBytes) {
      this.#send(bytes.slice(at, at + pieceBytes));
    }
  }

  #send(data: string | Uint8Array<ArrayBuffer>): void {
    if (this.#socket.readyState === WebSocket.OPEN) this.#socket.send(data);
    else if (this.#socket.readyState === WebSocket.CONNECTING) this.#early.push(data);
  }

  #heard(data: unknown): void {
    if (data instanceof ArrayBuffer) return this.#show(new Uint8Array(data));
    // The server speaks JSON; its fields are looked at one by one.
    const last = JSON.parse(String(data)) as Last;
    if (last.type === 'exit') this.#last = endOf(last.exit_code);
    if (last.type !== 'error') return;
    const parts = [last.message, last.details, last.suggestion];
    this.#last = parts.filter((part) => typeof part === 'string').join('; ');
  }

  #show(data: string | Uint8Array): void {
    this.#drawn = this.#drawn.then(() => this.#screen.write(data));
  }
}

const prompt = 'muster> ';
const welcome =
  'The command line of this cluster: type help, Tab completes, Ctrl-R searches, Ctrl-C interrupts.\r\n';
const historyName = 'terminal.history';

/** The command line of the cluster on a screen. */
class CommandSession {
  readonly #screen: Screen;
  readonly #onEnd: () => void;
  #line: Line;
  /** Rows above the cursor's that the line as it was drawn takes. */
  #rowsAbove = 0;
  #running: AbortController | null = null;
  /** One input after the other. */
  #queue: Promise<void> = Promise.resolve();

  /** @param onEnd somebody pressed Ctrl-D */
  constructor(screen: Screen, onEnd: () => void) {
    this.#screen = screen;
    this.#onEnd = onEnd;
    this.#line = newLine(savedHistory());
    screen.copyAndPasteWithCtrl();
    screen.onInput((input) => this.#take(input));
    screen.onResize(() => {
      if (this.#running === null) this.#enqueue(() => this.#draw());
    });
    this.#enqueue(async () => {
      await screen.write(welcome);
      await this.#draw();
    });
  }

  dispose(): void {
    this.#running?.abort();
  }

  #take(input: string): void {
    // While a command runs there is one key.
    if (this.#running !== null) {
      if (input === '\x03') this.#running.abort();
      return;
    }
    this.#enqueue(() => this.#press(input));
  }

  #enqueue(work: () => Promise<void>): void {
    this.#queue = this.#queue.then(work).catch(() => undefined);
  }

  async #press(input: string): Promise<void> {
    const outcome = pressKey(this.#line, input);
    const before = this.#line;
    this.#line = outcome.line;
    switch (outcome.kind) {
      case 'edit':
        return await this.#draw();
      case 'submit':
        return await this.#submit(outcome.text);
      case 'cancel':
        await this.#screen.write('^C\r\n');
        this.#rowsAbove = 0;
        return await this.#draw();
      case 'clear':
        await this.#screen.write('\x1b[2J\x1b[3J\x1b[H');
        this.#rowsAbove = 0;
        return await this.#draw();
      case 'complete':
        return await this.#complete(before);
      case 'end':
        return this.#onEnd();
    }
  }

  async #submit(text: string): Promise<void> {
    this.#line = afterSubmit(this.#line, text);
    save(historyName, JSON.stringify(this.#line.history));
    await this.#screen.write('\r\n');
    this.#rowsAbove = 0;
    const split = splitWords(text);
    if (split === null) await this.#screen.write('a quote is not closed\r\n');
    else if (split[0] === 'clear') await this.#screen.write('\x1b[2J\x1b[3J\x1b[H');
    else if (split.length > 0) await this.#run(split);
    await this.#draw();
  }

  async #run([first = '', ...rest]: readonly string[]): Promise<void> {
    const running = new AbortController();
    this.#running = running;
    // Who is used to a shell types the name of the program, too.
    const argv = first === 'muster' ? rest : [first, ...rest];
    const print = (text: string) => this.#screen.write(text.replaceAll(/\r?\n/g, '\r\n'));
    try {
      const exitCode = await runCommand(argv, this.#screen.columns, print, running.signal);
      await this.#screen.recover();
      if (exitCode !== 0) await this.#screen.write(`\x1b[2m(exit code ${exitCode})\x1b[0m\r\n`);
    } catch (error) {
      await this.#screen.recover();
      const { message, suggestion } = toApiError(error);
      if (running.signal.aborted) await this.#screen.write('^C\r\n');
      else await print(`${message}\n${suggestion === null ? '' : `${suggestion}\n`}`);
    } finally {
      this.#running = null;
    }
  }

  /** Puts in what all candidates begin with; when that is nothing more, shows them. */
  async #complete(line: Line): Promise<void> {
    const split = splitWords(line.text.slice(0, line.cursor));
    if (split === null) return;
    const isNewWord = line.cursor === 0 || /\s$/.test(line.text.slice(0, line.cursor));
    const words = isNewWord ? [...split, ''] : split;
    const current = words.at(-1) ?? '';
    const all = await completions(words[0] === 'muster' ? words.slice(1) : words).catch(() => []);
    const candidates = all.filter((word) => word.startsWith(current));
    const common = commonStart(candidates).slice(current.length);
    if (common !== '' || candidates.length === 1) {
      this.#line = insertText(line, common + (candidates.length === 1 ? ' ' : ''));
    } else if (candidates.length > 1) {
      await this.#screen.write(`\r\n${candidates.join('  ')}\r\n`);
      this.#rowsAbove = 0;
    }
    await this.#draw();
  }

  /** Draws the line over what was drawn of it before, and puts the cursor where it is. */
  async #draw(): Promise<void> {
    const { text, cursor, search } = this.#line;
    const { columns } = this.#screen;
    const head = search === null ? prompt : `(search: ${search}) `;
    const rowOf = (length: number) => Math.floor(length / columns);
    const end = head.length + text.length;
    const at = head.length + cursor;
    const up = this.#rowsAbove > 0 ? `\x1b[${this.#rowsAbove}A` : '';
    // At the right edge the cursor waits on the last column: one more character puts it on the next row.
    const drawn = `\r${up}\x1b[J${head}${text}${end % columns === 0 ? ' \r' : ''}`;
    const back = rowOf(end) - rowOf(at);
    const place = `${back > 0 ? `\x1b[${back}A` : ''}\r${at % columns > 0 ? `\x1b[${at % columns}C` : ''}`;
    this.#rowsAbove = rowOf(at);
    await this.#screen.write(drawn + place);
  }
}

function commonStart(words: readonly string[]): string {
  const [first = ''] = words;
  let length = first.length;
  for (const word of words) {
    while (!word.startsWith(first.slice(0, length))) length -= 1;
  }
  return first.slice(0, length);
}

function savedHistory(): readonly string[] {
  try {
    const lines: unknown = JSON.parse(readSaved(historyName) ?? '[]');
    return Array.isArray(lines) ? lines.filter((line) => typeof line === 'string') : [];
  } catch {
    return [];
  }
}

interface Printed {
  readonly stream: 'stdout' | 'stderr';
  readonly text: string;
}

/** Runs a command line of muster. Resolves with its exit code; rejects with ApiError, and when aborted. */
async function runCommand(
  argv: readonly string[],
  columns: number,
  print: (text: string) => Promise<void>,
  abort: AbortSignal,
): Promise<number> {
  const response = await fetch('/api/v1/command', {
    method: 'POST',
    headers: { accept: 'text/event-stream', 'content-type': 'application/json' },
    body: JSON.stringify({ argv, columns }),
    signal: abort,
  });
  if (!response.ok || response.body === null) throw await refusal(response);
  // Browsers iterate over streams, which their types do not all know yet.
  const chunks = response.body as unknown as AsyncIterable<Uint8Array>;
  for await (const { event, data } of readSse(chunks)) {
    // The server's events follow its schema.
    if (event === 'output') await print((JSON.parse(data) as Printed).text);
    // The same.
    if (event === 'exit') return (JSON.parse(data) as { exit_code: number }).exit_code;
  }
  throw new ApiError({
    error_code: 'UNAVAILABLE',
    message: 'the connection was cut',
    details: null,
    suggestion: 'it is not known whether the command has ended',
  });
}

/** What may stand in place of the last word. */
async function completions(words: readonly string[]): Promise<readonly string[]> {
  const body = { argv: ['__complete', '--', ...words] };
  const { stdout } = await call<{ readonly stdout: string }>('POST', '/command', { body });
  return stdout
    .split('\n')
    .map((line) => line.split('\t', 1)[0] ?? '')
    .filter((word) => word !== '' && word !== ':files');
}

async function refusal(response: Response): Promise<ApiError> {
  if (response.status === 401) isSignedOut.value = true;
  const answer: unknown = await response.json().catch(() => null);
  // An answer that is no success is an error envelope, or not the server's.
  const error = answer as ConstructorParameters<typeof ApiError>[0] | null;
  return new ApiError(
    error ?? {
      error_code: 'UNAVAILABLE',
      message: `the answer has status ${response.status}`,
      details: null,
      suggestion: null,
    },
  );
}
