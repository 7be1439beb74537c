/** The credential with which Muster's own programs call the API from inside an attempt. */

export interface AttemptAccess {
  readonly servers: readonly string[];
  readonly ca: string;
  /** `mj1.TASK.ATTEMPT.SIGNATURE`, signed by the identity key of the attempt's node. */
  readonly token: string;
}

/** The bytes that the signature in a token covers. */
export const tokenMessage = (clusterId: string, taskId: string, attempt: number): Uint8Array =>
  new TextEncoder().encode(`muster job token\0${clusterId}\0${taskId}\0${attempt}`);
