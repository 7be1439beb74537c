/** Opens terminals in attempts and on the node itself. */
import type { Duplex } from 'node:stream';
import { MusterError } from '../../lib/errors.ts';
import { readProcessStat } from '../../lib/system/process-table.ts';
import { connectInside } from '../network/connect-inside.ts';
import type { AttemptKey, Driver, TerminalRequest, Terminals } from '../ports.ts';
import type { Pty, PtyOpener, TerminalCommand, TerminalSize } from './ports.ts';

interface HostTerminalsDeps {
  readonly ptys: PtyOpener;
  readonly driver: Pick<Driver, 'enter' | 'enterConsole' | 'commandPid'>;
  /**
   * Returns the command line that runs `command`, or a shell if it is empty, on the host. Null if
   * the machine is lent.
   */
  nodeCommand(command: readonly string[]): TerminalCommand | null;
}

export class HostTerminals implements Terminals {
  readonly #deps: HostTerminalsDeps;

  constructor(deps: HostTerminalsDeps) {
    this.#deps = deps;
  }

  async isMainCommand(request: TerminalRequest): Promise<boolean> {
    return (await this.#commandFor(request)).isMainCommand === true;
  }

  async open(request: TerminalRequest, size: TerminalSize): Promise<Pty> {
    const { hasPipes = false } = request;
    const pty = await this.#deps.ptys.open(
      {
        ...(await this.#commandFor(request)),
        hasPipes,
        isInAttempt: request.attempt !== undefined,
      },
      size,
    );
    try {
      // Check again that the attempt is running. If it ended meanwhile, another attempt may now
      // have the uid that the terminal runs under.
      await this.#commandFor(request);
      return pty;
    } catch (error) {
      await pty.close();
      throw error;
    }
  }

  async connect(attempt: AttemptKey, port: number): Promise<Duplex> {
    const member = readProcessStat((await this.#deps.driver.commandPid?.(attempt)) ?? 0);
    if (member) return await connectInside(member, port);
    throw new MusterError('UNAVAILABLE', 'the command of the task is not running');
  }

  async #commandFor({
    attempt,
    command,
    settings,
    isConsole,
    hasPipes,
  }: TerminalRequest): Promise<TerminalCommand> {
    if (isConsole) {
      const found = attempt && (await this.#deps.driver.enterConsole?.(attempt));
      if (found) return found;
      throw new MusterError('INVALID_ARGUMENT', 'only a task in a microVM has a serial console');
    }
    if (attempt !== undefined)
      return await this.#deps.driver.enter(
        attempt,
        command,
        hasPipes ? 'pipes' : 'terminal',
        settings,
      );
    const allowed = this.#deps.nodeCommand(command);
    if (allowed !== null) return allowed;
    throw new MusterError('PERMISSION_DENIED', 'a lent machine offers no shell', {
      suggestion: 'run the command as a task instead: muster run --on NODE -- COMMAND',
    });
  }
}
