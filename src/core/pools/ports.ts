/** The interface to the provider definitions and programs on a node. */
import type { ProviderCommand, ProviderContext } from './model/providers.ts';

export interface CommandResult {
  /** Why the command failed, or null if it exited with 0. */
  readonly failure: string | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface Providers {
  /** Returns null unless the node's owner has defined the pool. */
  read(pool: string): Promise<ProviderContext | null>;
  /** Never rejects. An abort kills the command's process group. */
  run(
    context: ProviderContext,
    command: ProviderCommand,
    signal: AbortSignal,
  ): Promise<CommandResult>;
}
