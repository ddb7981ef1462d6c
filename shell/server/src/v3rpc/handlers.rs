//! Unary handlers that only call the function of the same name in `service`, and encode its result.

/// For functions that return the response message.
macro_rules! messages {
    ($module:ident: $($name:ident($request:ty) -> $response:ty;)*) => {
        $(pub(crate) async fn $name(request: $request, caller: $crate::v3rpc::caller::Caller) -> Result<$response, grpc::Status> {
            service::$module::$name(&caller, request).await.map_err($crate::v3rpc::local::status)
        })*
    };
}

/// For functions that return the fields of the response as apply encoded them.
macro_rules! encoded {
    ($module:ident: $($name:ident($request:ty);)*) => {
        $(pub(crate) async fn $name(request: $request, caller: $crate::v3rpc::caller::Caller) -> Result<grpc::Frame, grpc::Status> {
            let answer = service::$module::$name(&caller, request).await.map_err($crate::v3rpc::local::status)?;
            caller.respond(&answer)
        })*
    };
}

pub(crate) use {encoded, messages};
