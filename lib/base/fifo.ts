/** A queue with amortized O(1) operations. `Array.shift` is O(n) on a long array. */
export class Fifo<T> {
  #in: T[] = [];
  /** Items to dequeue, in reverse order: the front of the queue is the last element. */
  #out: T[] = [];

  get length(): number {
    return this.#in.length + this.#out.length;
  }

  push(item: T): void {
    this.#in.push(item);
  }

  /** Inserts an item at the front of the queue. */
  unshift(item: T): void {
    this.#out.push(item);
  }

  shift(): T | undefined {
    if (this.#out.length === 0 && this.#in.length > 0) {
      this.#out = this.#in.reverse();
      this.#in = [];
    }
    return this.#out.pop();
  }
}
