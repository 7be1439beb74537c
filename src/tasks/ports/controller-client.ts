import type { Readable } from 'node:stream';
import type {
  JoinByApproval,
  JoinByCode,
  JoinPoll,
  JoinReveal,
  MemberRenewal,
} from '../../cluster/enrolment/model/join-messages.ts';
import type { SentImage } from '../../drivers/ports.ts';
import type { Channel } from '../../lib/ports/network.ts';

/**
 * Bulk data between a worker and its controller, over HTTPS that the worker opens. Rejects with
 * UNAVAILABLE or TIMEOUT when no controller answers (worth another try), with other codes for good.
 */
export interface ControllerFiles {
  /** A local path that holds the content; it may be read until the next `sweep` of the cache. */
  fetchBlob(sha256: string, sizeBytes: number): Promise<string>;
  /** Stores a local file that the task made at the controller, and answers its SHA-256. */
  storeFile(path: string | Buffer, sizeBytes: number, taskId: string): Promise<string>;
  /** The task's standard input from its start; ends when the sender has ended it. */
  openStdin(taskId: string, attempt: number): Promise<Readable>;
  /** The image of an attempt, from a machine that has it. Rejects with NOT_FOUND: none has. */
  openImage(taskId: string, attempt: number): Promise<SentImage>;
  /** Answers a `log_request`; the offset is where in the stream the body begins. */
  sendOutput(streamId: string, body: Readable, offsetBytes: number): Promise<void>;
}

/** The HTTPS door of a controller. */
export interface ControllerTarget {
  readonly nodeId: string;
  readonly host: string;
  readonly port: number;
}

/** The same door, for all that a worker needs of it. */
export interface ControllerClient extends ControllerFiles {
  /** Answers a `terminal_request` or a `connection_request`. */
  openChannel(kind: 'terminals' | 'connections', id: string): Promise<Channel>;
  /** Ends the membership of this node for good. */
  leave(): Promise<void>;
  stop(): Promise<void>;
}

/** The requests of a joining node, by the step they are for. */
export interface JoinSteps {
  /** Answered with JoinAnswer. */
  readonly code: JoinByCode;
  /** Answered with JoinOffer. */
  readonly open: JoinByApproval;
  /** Answered with nothing. */
  readonly reveal: JoinReveal;
  /** Answered with JoinProgress. */
  readonly poll: JoinPoll;
  /** Of a member whose certificate does not hold. Answered with MemberRenewed. */
  readonly renew: MemberRenewal;
}

/** How a joining node reaches the HTTPS door of one controller. */
export interface JoinClient {
  /** `host:port`, for people. */
  readonly address: string;
  /** `/ca.pem`, over a connection that is not verified. */
  fetchCa(): Promise<string>;
  /**
   * Sends one step and resolves with the data of the answer, or rejects with the error it holds.
   * @param caPem the CA that must have signed the server's certificate, whatever address it names;
   * null: anyone may answer
   */
  send<Step extends keyof JoinSteps>(
    step: Step,
    body: JoinSteps[Step],
    caPem: string | null,
  ): Promise<unknown>;
}
