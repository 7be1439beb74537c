/** Obtains and records a machine owner's consent to work that the node cannot isolate. */
import type { Cli } from '../cli.ts';
import { canPrompt, promptLine } from '../prompt.ts';

/** Prompts if the machine cannot isolate all work. False if the command is not interactive. */
export async function promptForUnisolated(cli: Cli): Promise<boolean> {
  if (!canPrompt(cli) || cli.env['MUSTER_WORKER_ALLOW_UNISOLATED']) return false;
  const commands = await cli.daemonCode.commands();
  const missing = commands.hasDroppedRoot() ? null : await commands.missingIsolation();
  if (missing === null) return false;
  await cli.note(`${missing} Work that you submit from this machine runs here in any case.`);
  return /^(y|yes)$/i.test(
    await promptLine('Also run such work from the rest of the cluster? [y/N] '),
  );
}

/** @param config The value of `--config`. */
export async function allowUnisolated(cli: Cli, config?: unknown): Promise<void> {
  const commands = await cli.daemonCode.commands();
  if (commands.hasDroppedRoot()) return;
  const configPath = typeof config === 'string' ? config : null;
  const path = await commands.recordConsent(cli.home, configPath, 'worker.allow_unisolated');
  await cli.note(
    `other people's work runs on this node even if the node cannot isolate it; to undo this, remove worker.allow_unisolated from ${path}`,
  );
}
