/** Obtains the owner's consent before a machine runs tasks that nothing confines. */

import type { Cli } from '../cli.ts';
import { canPrompt, promptLine } from '../prompt.ts';

/**
 * Prompts if the machine needs consent, and saves a positive answer. Without consent the node still starts,
 * and its welcome message names the remedies.
 * @param args The arguments with which the daemon will be started.
 */
export async function requestConsent(cli: Cli, args: readonly string[]): Promise<void> {
  if (!canPrompt(cli)) return;
  const { needsConsent, saveConsent } = await cli.daemonCode.commands();
  if (!(await needsConsent(cli.home, args))) return;
  await cli.err.write(
    'This machine has neither a sandbox nor Landlock, so a task could read and change your files, including the node’s keys.\n',
  );
  if (!/^y(es)?$/i.test(await promptLine('Run the tasks of the cluster’s admins anyway? [y/N] ')))
    return;
  await cli.note(`saved worker.allow_unconfined = "on" in ${await saveConsent(cli.home, args)}`);
}
