/** What a runtime declares about itself. Placement, the worker, the drivers and `muster doctor` read it. */
import type { IsolationLevel } from '../../../domain/runtimes/isolation.ts';

/** The properties of a runtime that are the same on every node. */
export interface RuntimeTraits {
  readonly levels: readonly IsolationLevel[];
  /** Completes a sentence such as "images run …". */
  readonly summary: string;
  /** Whether it runs only images that were unpacked for an OCI runtime, which not every node has. */
  readonly needsOciImage?: boolean;
  /** Whether it applies `Launch.container`. */
  readonly takesContainerSettings: boolean;
  /** What an image cannot do here although it can under Docker. */
  readonly imageLimits?: string;
  /** Whether files keep the owners that the image's users give them, instead of the attempt's uid. */
  readonly hasOwnUsers?: boolean;
  /** Whether it applies `Launch.trees`. */
  readonly mountsTrees?: boolean;
  /**
   * Where an attempt's network namespace comes from:
   * - `host`: it has none.
   * - `runner`: from its runner, so the node's network features apply.
   * - `runner or empty`: the same, but the runtime can also create an empty one itself.
   * - `engine`: from a container engine, which supports every network mode.
   */
  readonly network: 'host' | 'runner' | 'runner or empty' | 'engine';
  /** Whether a container engine runs the attempt. It takes mounts by host path. */
  readonly isEngine?: boolean;
  /** Set if the attempt is a virtual machine, which has a fixed size and whose ports are forwarded. */
  readonly guest?: {
    readonly memoryBytesDefault: number;
    /** The memory that the attempt needs on its node, if its task may use `taskBytes`. */
    withOverhead(this: void, taskBytes: number): number;
  };
}
