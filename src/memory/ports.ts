import type { TlsCredentials } from '../cluster/identity/ports.ts';
import type {
  DetachedProcess,
  DetachedProcesses,
  UncaughtErrorReport,
} from '../lib/ports/process.ts';
import type { RegionFacts } from './model/frames.ts';
import type { ReplicaClaim } from './model/replica-record.ts';

/** Where programs look for it. */
export const usualMemoryPort = 9999;

/** What is shown in place of an API key begins so when a controller has shown the way. */
export const ticketMark = 'ticket:';

/** Where the memory of a node is reached. */
export interface MemoryPlace {
  readonly host: string;
  /** Null: 9999, or where that is taken any other. */
  readonly port: number | null;
}

/** What only the cluster knows: the answer is a text, or a code of `memoryErrors`. */
export type MemoryQuestion =
  /** Whose key is this? As `key:ci`. */
  | { readonly kind: 'key'; readonly key: string }
  /** What may this node do, whose certificate was shown? As `node:nas`. */
  | { readonly kind: 'node'; readonly nodeId: string }
  /** May who came in by this name stay? Answered with it. */
  | { readonly kind: 'still'; readonly name: string }
  /** Where is the memory whose handles begin so; with 0, where is room for so much? As `host:port`. */
  | {
      readonly kind: 'route';
      readonly node: number;
      readonly size: number;
      /** Sixteen hexadecimal digits; empty: none. */
      readonly handle: string;
      readonly isGpu: boolean;
    }
  /** Who may answer for a region on two machines? Answered with a `ReplicaRecord`; `null`: there is none. */
  | { readonly kind: 'claim'; readonly handle: string; readonly claim: ReplicaClaim }
  /** Which other machine has room for it? Answered with a `RegionWay`. */
  | {
      readonly kind: 'backup';
      readonly handle: string;
      readonly owner: string;
      readonly size: number;
    };

/** A region, as people are told of it. */
export interface MemoryRegion extends Omit<RegionFacts, 'handle' | 'size' | 'rights'> {
  /** Sixteen hexadecimal digits. */
  readonly handle: string;
  /** Null: somebody on one connection. */
  readonly owner: string | null;
  readonly sizeBytes: number;
  /** Another machine answers for it. */
  readonly isBackup: boolean;
}

/** Of a region on two machines: one answers for it, the other has it in case that this one ends. */
export type RegionHolding = 'primary' | 'backup' | 'none';

/** How to reach the memory of a node. */
export interface RegionWay {
  readonly node: string;
  readonly node_id: string;
  readonly host: string;
  readonly port: number;
  readonly ticket: string;
  readonly ca_pem: string;
}

/** Where a region is to be a file. */
export interface RegionPlace {
  readonly directory: string;
  readonly signal: AbortSignal;
  /** What may be written there now; below 0: too much is. */
  roomBytes(): number;
}

/** Files of tasks in remote memory: their data goes from node to node. Rejects with MusterError. */
export interface RegionFiles {
  /**
   * Brings a region into a file, for as long as that is used. The machine that has it may say and send what
   * it likes: it gets no more of the disk than there is room for, and no more time than until the signal
   * aborts.
   */
  fetch(
    way: RegionWay,
    handle: string,
    place: RegionPlace,
    use: (path: string) => Promise<void>,
  ): Promise<void>;
  /** Makes a region of a local file, unless the signal aborts before. */
  store(
    way: RegionWay,
    file: { readonly path: string | Buffer; readonly sizeBytes: number },
    label: string,
    signal: AbortSignal,
  ): Promise<void>;
}

/** How much of a node is lent, and used. */
export interface MemoryUse {
  readonly lentBytes: number;
  readonly usedBytes: number;
  readonly regions: number;
  readonly connections: number;
}

/** What a daemon tells the memory of its node. */
export type ToMemory =
  /** First of all, to one that has just started. */
  | {
      readonly kind: 'listen';
      readonly nodeId: string;
      readonly place: MemoryPlace;
      readonly lentBytes: number;
      /** Where the GPU is whose memory it lends, as `0000:01:00.0`; null: that of the machine. */
      readonly gpuBus: string | null;
      /** Has another one ended with regions before it? */
      readonly hasLost: boolean;
      /** Where the HTTPS door of the node is: processes are started there. */
      readonly server: string;
      readonly credentials: TlsCredentials;
    }
  | { readonly kind: 'lend'; readonly lentBytes: number; readonly server: string }
  | { readonly kind: 'credentials'; readonly credentials: TlsCredentials }
  | { readonly kind: 'answer'; readonly id: number; readonly answer: string | number }
  /** Answered with `regions`. @param cursor 0, then what the last answer said */
  | { readonly kind: 'list'; readonly id: number; readonly cursor: number }
  /** Does it answer for this region? Answered with `holding`. */
  | { readonly kind: 'holds'; readonly id: number; readonly handle: string }
  /** End once nothing is here any more. */
  | { readonly kind: 'retire' }
  | { readonly kind: 'end' };

/** What the memory of a node tells its daemon. */
export type FromMemory =
  | UncaughtErrorReport
  /** As soon as there is somebody to talk to. */
  | {
      readonly kind: 'here';
      readonly version: string;
      /** Null: it has not been told yet. */
      readonly place: MemoryPlace | null;
      /** 0: it does not listen. */
      readonly port: number;
      readonly use: MemoryUse;
    }
  | { readonly kind: 'listening'; readonly port: number }
  /** It cannot listen, and ends. */
  | { readonly kind: 'failed'; readonly problem: string; readonly details: string }
  /** Something about regions that survive a reboot: for the log. */
  | { readonly kind: 'problem'; readonly problem: string; readonly details: string }
  | { readonly kind: 'asked'; readonly id: number; readonly question: MemoryQuestion }
  | { readonly kind: 'use'; readonly use: MemoryUse }
  | { readonly kind: 'holding'; readonly id: number; readonly holding: RegionHolding }
  | {
      readonly kind: 'regions';
      readonly id: number;
      readonly regions: readonly MemoryRegion[];
      /** 0: that was all. */
      readonly next: number;
    };

export type MemoryProcess = DetachedProcess<ToMemory, FromMemory>;
export type MemoryProcesses = DetachedProcesses<ToMemory, FromMemory>;
