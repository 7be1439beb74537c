/** What a node stores for the receipts that it has yet to sign. */

/** The id of each attempt's image, by its directory. A later daemon may have to sign the receipt. */
export interface ImageIds {
  save(directory: string, id: string): Promise<void>;
  find(directory: string): Promise<string | undefined>;
}
