//! Passes the operator's request to an empty master that waits for it.

use forebay_proto::{
    convert::status,
    v1::{HealRequest, HealResponse, healing_server::Healing},
};
use forebay_types::Code;
use tokio::sync::{mpsc, oneshot};
use tonic::{Request, Response, Status};

/// A request, and where its result goes. It is carried out even if the caller gives up.
pub(crate) type Order = (HealRequest, oneshot::Sender<Result<(), String>>);

pub(crate) struct HealingService(pub(crate) mpsc::Sender<Order>);

#[tonic::async_trait]
impl Healing for HealingService {
    async fn heal(&self, request: Request<HealRequest>) -> Result<Response<HealResponse>, Status> {
        let (result, ended) = oneshot::channel();
        let busy = || status(Code::Unavailable, "this master is starting");
        self.0
            .try_send((request.into_inner(), result))
            .map_err(|_| busy())?;
        ended
            .await
            .map_err(|_| busy())?
            .map_err(|why| status(Code::InvalidArgument, why))?;
        Ok(Response::new(HealResponse {}))
    }
}
