/** The input and result of `muster store migrate`. */

export interface StoreMigration {
  /** `sqlite` or a PostgreSQL URL. */
  readonly target: string;
  /** Absolute path of the configuration file. Null selects the one in the data directory. */
  readonly configPath: string | null;
  /** Absolute path of a file that replaces `store_password_file`. */
  readonly passwordFile: string | null;
}

export interface MigratedStore {
  /** The new value of the `store` setting. */
  readonly store: string;
  /** Where the old store is kept. */
  readonly old_store: string;
  readonly config_file: string;
  readonly documents: number;
  readonly tasks: number;
  readonly attempts: number;
  readonly audit_entries: number;
}
