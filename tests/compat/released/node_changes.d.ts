// tsc explains only the first mismatch between two types. These types name every member that
// differs, so that an intended break can't hide another one.

type Name<Key> = Key extends string | number ? `${Key}` : "[symbol]";
type Member<Type, Key> = Pick<Type, Key & keyof Type>;
type Arguments<Type> = Type extends abstract new (...all: infer All) => unknown ? All : never;

/** The members that only `Before` has. */
type Gone<Before, Now> = Name<Exclude<keyof Before, keyof Now>>;

/** The members that keep a `Given` from being used as a `Taken`. */
type Unfit<Given, Taken> = [Given] extends [Taken]
  ? never
  : {
      [Key in keyof Taken]-?: Member<Given, Key> extends Member<Taken, Key> ? never : Name<Key>;
    }[keyof Taken];

/** The constructors and static members of a module's classes that no longer fit. */
type UnfitStatics<Now, Before> = {
  [Key in keyof Before & keyof Now]:
    | `${Name<Key>}.${Exclude<Unfit<Now[Key], Before[Key]>, "prototype">}`
    | (Arguments<Before[Key]> extends Arguments<Now[Key]> ? never : `${Name<Key>}.constructor`);
}[keyof Before & keyof Now];
