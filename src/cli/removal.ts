/** Shows what a removal loses and stops, and obtains the user's confirmation. */

import { printable } from '../lib/printable.ts';
import type { DependantView, LossAcceptance, RemovalView } from '../platform/removals/model.ts';
import type { Cli } from './cli.ts';
import { confirm } from './prompt.ts';

export interface RemovalFlags {
  readonly yes?: boolean | undefined;
  readonly acceptLoss?: boolean | undefined;
}

/** Prints the effects of a removal. Prints nothing if it has none. */
export async function noteRemoval(
  cli: Cli,
  { loses = [], stops = [], remains = [] }: Partial<RemovalView>,
): Promise<void> {
  const sections: readonly (readonly [string, readonly DependantView[]])[] = [
    ['this removal loses the only copy of:', loses],
    ['this removal stops:', stops],
    ['this removal leaves in place:', remains],
  ];
  for (const [heading, items] of sections) {
    const lines = items.map(({ description }) => printable(description));
    if (lines.length > 0) await cli.note([heading, ...lines].join('\n  '));
  }
}

/**
 * Prints the effects of a removal, and prompts on a terminal. Only `--accept-loss` accepts a loss.
 * @param question Without one, the command prompts only if the removal stops something.
 * @returns The fields for the request, or null if the user declines.
 */
export async function confirmRemoval(
  cli: Cli,
  removal: RemovalView,
  { yes, acceptLoss = false }: RemovalFlags,
  question = removal.stops.length > 0 ? 'Continue?' : undefined,
): Promise<LossAcceptance | null> {
  // The controller's refusal lists the data.
  if (removal.loses.length > 0 && !acceptLoss) return {};
  await noteRemoval(cli, removal);
  if (!yes && question !== undefined && !(await confirm(cli, question, true))) return null;
  return acceptLoss ? { accept_loss: true, loss_id: removal.loss_id } : {};
}
