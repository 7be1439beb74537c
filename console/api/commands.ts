/** Runs a CLI command on the controller, for the few actions that the REST API does not have. */
import { MusterError } from '../../src/lib/errors.ts';
import { call } from './api.ts';

interface CommandResult {
  readonly exit_code: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** Resolves with the command's output, or rejects with its error. */
export async function commandOutput(argv: readonly string[]): Promise<string> {
  const result = await call<CommandResult>('POST', '/commands', { body: { argv } });
  if (result.exit_code === 0) return result.stdout;
  const [message = 'the command failed', ...details] = result.stderr.trim().split('\n');
  throw new MusterError('CONFLICT', message.replace(/^error: /, ''), {
    details: details.map((line) => line.trim()).join('; ') || undefined,
  });
}
