/** Warns if the keys of a file probably differ from the keys that the site's pages increment. */
import { keyOfPath, looksLikePath } from './paths.ts';
import { shown } from './table.ts';

export interface KeyOptions {
  /** The text to put before each key. */
  readonly prefix?: string;
  /** Whether to treat the keys as paths or URLs, and convert them to the keys that docs/views.js uses. */
  readonly paths?: boolean;
}

/** The number of addresses that are remembered in order to find two that `--paths` would turn into the same key. */
const MAX_ADDRESSES = 50_000;

/**
 * Matches a name that seems to begin with a host: with `www.`, or with a domain, an IPv4 address or a port before its
 * first slash. A relative path such as `node.js/intro` matches too, so this must never change a key.
 */
const HOST_FIRST = /^(?:www\.|[^\s/?#]+(?:\.\p{L}[\p{L}\d-]+|(?:\.\d+){3}|:\d+)\/)/iu;

/**
 * Matches an address whose first `#` ends a segment of its path, as in `/tags/c#` or `/tags/c#/2`. That is probably a
 * decoded `%23`. A real fragment usually has a name, as in `/tea#top`, or follows a slash, a host or a query.
 */
const HASH_IN_PATH = /^(?!https?:\/\/[^/]*#)[^?#]*[^/?#]#(?:[/?]|$)/i;

/** Is given the keys of a file one by one, and keeps an example of each kind of key that deserves a remark. */
export class KeyRemarks {
  readonly #prefix: string;
  readonly #paths: boolean;
  #first: string | undefined;
  #areNumbers = true;
  #nonPath: string | undefined;
  /** A key that seems to be a URL without its scheme. */
  #withHost: string | undefined;
  /** A path that seems to have a `#` of its own, at which `--paths` cuts it off. */
  #withHash: string | undefined;
  /** A key that begins with a letter or digit, and so needs a separator after the prefix. */
  #word: string | undefined;
  /** The number of paths that `--paths` would change, and the first of them. */
  #unconverted = 0;
  #firstUnconverted: string | undefined;
  /** The first address with a host, query or fragment for each key that `--paths` makes. */
  readonly #addresses = new Map<string | undefined, string>();
  /** Names two addresses that may be different pages, but that `--paths` turns into the same key. */
  #collision: string | undefined;

  constructor({ prefix = '', paths = false }: KeyOptions) {
    this.#prefix = prefix;
    this.#paths = paths;
  }

  /** `name` is the key as the file has it, and `key` is the key of the counter that it is imported into. */
  add(name: string, key: string): void {
    this.#first ??= name;
    this.#areNumbers &&= /^\d+$/.test(name);
    if (this.#paths && HASH_IN_PATH.test(name)) this.#withHash ??= name;
    if (!looksLikePath(name)) {
      if (this.#paths && HOST_FIRST.test(name)) this.#withHost ??= name;
      else this.#nonPath ??= name;
      if (/^[\p{L}\p{N}]/u.test(name)) this.#word ??= name;
      if (!this.#paths) return;
    }
    const keyOnPage = this.#paths ? key : keyOfPath(this.#prefix, name);
    if (keyOnPage !== key) {
      this.#unconverted++;
      this.#firstUnconverted ??= name;
    }
    if (this.#collision === undefined && /^https?:|[?#]/i.test(name)) this.#addAddress(name, keyOnPage);
  }

  /** Returns the lines to print. Most of them begin with "warning:". */
  lines(): string[] {
    const lines = this.#paths ? this.#linesWithPaths() : this.#linesWithoutPaths();
    if (this.#first !== undefined && this.#areNumbers) {
      lines.push(
        `warning: the keys are numbers, such as ${shown(this.#first)}. If they are ids, but your pages count under paths or names, replace the ids with those first. They are often in another table`,
      );
    }
    return lines;
  }

  #addAddress(name: string, key: string | undefined): void {
    const first = this.#addresses.get(key);
    if (first === undefined) {
      if (this.#addresses.size < MAX_ADDRESSES) this.#addresses.set(key, name);
    } else if (droppedPartsOf(first) !== droppedPartsOf(name)) {
      this.#collision = `${shown(first)} and ${shown(name)}`;
    }
  }

  #linesWithPaths(): string[] {
    const lines: string[] = [];
    if (this.#nonPath !== undefined) {
      lines.push(
        `warning: ${shown(this.#nonPath)} is neither a path nor a URL, and becomes the key ${this.#converted(this.#nonPath)}`,
      );
    }
    if (this.#withHost !== undefined) {
      lines.push(
        `warning: ${shown(this.#withHost)} seems to begin with a host, which stays in the key ${this.#converted(this.#withHost)}. If it is a URL, put https:// before it, and before each cell like it`,
      );
    }
    if (this.#withHash !== undefined) {
      lines.push(
        `warning: ${shown(this.#withHash)} becomes the key ${this.#converted(this.#withHash)}, because # begins a fragment. If the # is part of the path, write %23 instead, in each cell like it`,
      );
    }
    if (this.#collision !== undefined) {
      lines.push(`warning: ${this.#collision} become one counter, because --paths keeps only the path`);
    }
    return lines;
  }

  #linesWithoutPaths(): string[] {
    const lines: string[] = [];
    const example = this.#firstUnconverted;
    if (example !== undefined) {
      const conversion = `${shown(this.#prefix + example)} into ${this.#converted(example)}`;
      const advice =
        this.#collision === undefined
          ? `If your pages use that script, add --paths, which turns ${conversion}`
          : `--paths turns ${conversion}, but it also adds up ${this.#collision}, so do not use it if those are different pages`;
      lines.push(`warning: views.js would not count under ${this.#unconverted} of these keys. ${advice}`);
    }
    if (this.#word !== undefined && /[\p{L}\p{N}]$/u.test(this.#prefix)) {
      lines.push(
        `warning: nothing separates the prefix from the key in ${shown(this.#prefix + this.#word)}: end --prefix with a slash`,
      );
    }
    return lines;
  }

  #converted(name: string): string {
    return shown(keyOfPath(this.#prefix, name) ?? name);
  }
}

/** Returns the parts of an address that `--paths` drops: the host (without `www.`), the query and the fragment. */
const droppedPartsOf = (name: string): string =>
  name.replace(/^(?:https?:\/\/(?:www\.)?([^/?#]*))?[^?#]*/i, '$1');
