//! Implements `async_trait` traits in a form that compiles faster.
//!
//! `async_trait` gives each method lifetime bounds. Under such bounds, rustc doesn't cache its
//! proofs that a future is `Send`, so it walks every type in the server again for each `await`.
//! [`macro@async_impl`] moves the proof into a function without bounds.

use proc_macro::TokenStream;
use quote::{format_ident, quote};
use syn::{
    FnArg, Ident, ImplItem, ImplItemFn, ItemImpl, Lifetime, Path, ReturnType, Type, TypePath, parse_macro_input,
    parse_quote, visit_mut::VisitMut,
};

/// Replaces `#[async_trait]` on an `impl` block. The trait keeps `#[async_trait]`.
///
/// The type must belong to the calling crate. Each `async` method must take `&self`, and neither
/// the block nor those methods may be generic.
///
/// ```
/// #[async_trait::async_trait]
/// trait Greets {
///     type Greeting;
///     async fn greet(&self, name: &str, times: usize) -> Self::Greeting;
/// }
///
/// struct Word(&'static str);
///
/// #[ringfence_async_impl::async_impl]
/// impl Greets for Word {
///     type Greeting = String;
///     async fn greet(&self, name: &str, times: usize) -> Self::Greeting {
///         self.0.repeat(times) + name
///     }
/// }
///
/// assert_eq!(futures::executor::block_on(Word("ho ").greet("world", 2)), "ho ho world");
/// ```
#[proc_macro_attribute]
pub fn async_impl(_arguments: TokenStream, block: TokenStream) -> TokenStream {
    let mut block = parse_macro_input!(block as ItemImpl);
    let Some((trait_path, _)) = block.trait_.clone() else {
        return quote!(compile_error!("`async_impl` needs `impl Trait for Type`");).into();
    };
    let self_type = block.self_ty.clone();
    let trait_name = trait_path.segments.last().map(|last| last.ident.to_string().to_lowercase()).unwrap_or_default();
    let mut bodies = Vec::new();
    for item in &mut block.items {
        if let ImplItem::Fn(method) = item
            && method.sig.asyncness.is_some()
        {
            QualifyTypes { self_type: &self_type, trait_path: &trait_path }.visit_impl_item_fn_mut(method);
            let mut body = method.clone();
            body.sig.ident = format_ident!("__{trait_name}_{}", method.sig.ident);
            *method = delegate(method, &self_type, &body.sig.ident);
            bodies.push(body);
        }
    }
    quote!(impl #self_type { #(#bodies)* } #block).into()
}

/// Returns a method with the signature that `async_trait` declares, which calls the method `body`.
fn delegate(method: &ImplItemFn, self_type: &Type, body: &Ident) -> ImplItemFn {
    let (name, attributes) = (&method.sig.ident, &method.attrs);
    let (mut names, mut outer_types, mut inner_types, mut lifetimes) = (vec![], vec![], vec![], vec![]);
    for (index, input) in method.sig.inputs.iter().enumerate() {
        let FnArg::Typed(argument) = input else { continue };
        let (mut outer, mut inner) = (*argument.ty.clone(), *argument.ty.clone());
        if let (Type::Reference(outer), Type::Reference(inner)) = (&mut outer, &mut inner) {
            let lifetime = Lifetime::new(&format!("'life{index}"), name.span());
            outer.lifetime = Some(lifetime.clone());
            inner.lifetime = Some(parse_quote!('future));
            lifetimes.push(lifetime);
        }
        names.push(format_ident!("argument{index}"));
        outer_types.push(outer);
        inner_types.push(inner);
    }
    let output = match &method.sig.output {
        ReturnType::Default => quote!(()),
        ReturnType::Type(_, output) => quote!(#output),
    };
    let future = quote!(::std::pin::Pin<Box<dyn Future<Output = #output> + Send + 'future>>);
    parse_quote! {
        #(#attributes)*
        fn #name<'this: 'future, #(#lifetimes: 'future,)* 'future>(&'this self, #(#names: #outer_types),*) -> #future {
            fn boxed<'future>(this: &'future #self_type, #(#names: #inner_types),*) -> #future {
                Box::pin(this.#body(#(#names),*))
            }
            boxed(self, #(#names),*)
        }
    }
}

/// Rewrites the type `Self::Name`, which resolves only inside the trait's own `impl` block.
struct QualifyTypes<'a> {
    self_type: &'a Type,
    trait_path: &'a Path,
}

impl VisitMut for QualifyTypes<'_> {
    fn visit_type_path_mut(&mut self, found: &mut TypePath) {
        let (Self { self_type, trait_path }, segments) = (&self, &found.path.segments);
        if segments.len() == 2 && segments[0].ident == "Self" {
            let name = &segments[1];
            *found = parse_quote!(<#self_type as #trait_path>::#name);
        }
        syn::visit_mut::visit_type_path_mut(self, found);
    }
}
