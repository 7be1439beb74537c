/** Runs an operation on the store's files in a subprocess, as the user that owns them. */
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import type { StoreCopyProtocol } from '../core/high-availability/store-migration/main.ts';
import { MusterError } from '../lib/errors.ts';
import type { InputOf, OutputOf } from '../lib/rpc/operations.ts';
import { channelTo } from '../lib/rpc/subprocess.ts';
import { subprocessArguments } from '../lib/subprocess.ts';
import { startProgram } from '../lib/system/programs.ts';
import { isDivided, serviceUids } from '../lib/system/service-users.ts';
import { unprivilegedCommand } from '../lib/system/unprivileged-command.ts';
import { publicProgram } from '../privileged/startup/public-program.ts';

/**
 * Resolves with the operation's result after the subprocess has exited, so that the caller can rename the
 * store's files. Rejects with the operation's error.
 */
export async function callStoreProcess<Name extends keyof StoreCopyProtocol>(
  home: string,
  name: Name,
  input: InputOf<StoreCopyProtocol[Name]>,
): Promise<OutputOf<StoreCopyProtocol[Name]>> {
  // Root must not open files that a compromised daemon could have prepared, and the daemon must own new ones.
  const [command, ...args] = (await isDivided(home))
    ? unprivilegedCommand({ uid: serviceUids.daemon, home }, [
        ...(await publicProgram()),
        '__store',
      ])
    : ([process.execPath, ...subprocessArguments('__store', import.meta.url)] as const);
  // A detached process has no controlling terminal, into which it could otherwise inject input.
  const child = startProgram(command, args, { cwd: '/', detached: true });
  const channel = channelTo<StoreCopyProtocol>(child, 'the process that copies the store');
  const errors = text(child.stderr).catch(() => '');
  const exited = once(child, 'close').catch(() => {});
  try {
    return await channel.call(name, input);
  } catch (error) {
    if (!channel.isClosed) throw error;
    throw new MusterError('INTERNAL', 'the process that copies the store exited unexpectedly', {
      details: (await errors).trim().slice(-500) || String(child.signalCode),
      suggestion: 'the current store is unchanged; try again',
    });
  } finally {
    channel.close();
    await exited;
  }
}
