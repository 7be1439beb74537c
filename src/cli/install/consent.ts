/** Records that a machine's owner allows remote upgrades with a local build key. */
import type { Cli } from '../cli.ts';

export async function allowRemoteUpgrades(cli: Cli, configPath: string | null): Promise<void> {
  const commands = await cli.daemonCode.commands();
  if (commands.hasDroppedRoot()) return;
  const path = await commands.recordConsent(cli.home, configPath, 'upgrade.remote');
  await cli.note(
    `cluster admins can replace Muster on this machine, and so run code as the user that starts it; to undo this, remove upgrade.remote from ${path}`,
  );
}
