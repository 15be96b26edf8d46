//! `wsctl token revoke NAME`.

use serde_json::json;
use twinfeed_proto::admin::{RevokeTokenRequest, access_service_client::AccessServiceClient};

use crate::{error::Error, invocation::Invocation, output::Item};

pub(super) async fn run(invocation: &mut Invocation, name: String) -> Result<(), Error> {
    invocation.confirm(&format!("permanently revoking token {name:?}"), "its name", &name)?;
    let call = invocation.change("wsctl token ls");
    let request = RevokeTokenRequest { name: name.clone(), request_id: invocation.request_id.clone() };
    invocation
        .connection
        .call(call, request, async |channel, request| AccessServiceClient::new(channel).revoke_token(request).await)
        .await?;
    let item =
        Item { name: format!("token/{name}"), json: json!({ "token": name, "result": "revoked" }), cells: Vec::new() };
    Ok(invocation.output.one(&item, &format!("token/{name} revoked\n"))?)
}
