//! Keeps the released names of methods that were renamed.

/// Defines hidden, deprecated aliases inside an `impl`. Each entry has the released name, and then
/// the current name with its signature, which starts with the type of `self`.
#[macro_export]
macro_rules! renamed {
    ($($old:ident => $new:ident($this:ty $(, $name:ident: $type:ty)*) $(-> $result:ty)?;)*) => {$(
        #[doc(hidden)]
        #[deprecated = concat!("renamed to `", stringify!($new), "`")]
        pub fn $old(self: $this $(, $name: $type)*) $(-> $result)? {
            self.$new($($name),*)
        }
    )*};
}
