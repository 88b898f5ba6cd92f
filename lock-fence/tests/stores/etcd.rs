use etcd_client::{Compare, CompareOp, DeleteOptions, Txn, TxnOp, TxnOpResponse};
use lock_fence::{Error, EtcdFence};

use crate::locks::{permit, reader, stale, writer};
use crate::resource;
use crate::store::Store;

pub(crate) async fn the_token_key_is_compatible_and_protected() {
    let store = Store::start("etcd").await;
    let etcd = resource::etcd(store.address()).await;
    let get = async |key: &str| etcd.kv_client().get(key, None).await.unwrap().kvs()[0].value().to_vec();
    let put = async |key: &str, value: &str| _ = etcd.kv_client().put(key, value, None).await.unwrap();

    put("orders/token", "00000000000000000007").await;
    assert_eq!(stale(EtcdFence::enter(&etcd, "orders/token", &*writer(6).await).await), [6, 7]);
    let fence = EtcdFence::enter(&etcd, "orders/token", &*writer(8).await).await.unwrap();
    assert_eq!(get("orders/token").await, b"00000000000000000008");

    let if_new = Txn::new().when([Compare::version("orders/1", CompareOp::Equal, 0)]);
    let responses = fence.write([TxnOp::txn(if_new.and_then([TxnOp::put("orders/1", "new", None)]))]).await.unwrap();
    assert!(matches!(&responses[..], [TxnOpResponse::Txn(nested)] if nested.succeeded()), "{responses:?}");

    for prefix in ["orders/", "orders/token"] {
        let delete = || TxnOp::delete(prefix, Some(DeleteOptions::new().with_prefix()));
        for operation in [delete(), TxnOp::txn(Txn::new().and_then([delete()]))] {
            assert!(matches!(fence.write([operation]).await, Err(Error::Store(_))));
        }
    }
    assert_eq!(get("orders/1").await, b"new");

    // A writer that knows nothing of readers makes them stale.
    let shared = EtcdFence::enter(&etcd, "orders/token", &*reader(9).await).await.unwrap();
    assert_eq!(get("orders/token").await, b"00000000000000000009 00000000000000000008");
    put("orders/token", "00000000000000000010").await;
    assert_eq!(stale(shared.read("orders/1", None).await), [9, 10]);

    EtcdFence::enter(&etcd, "orders/token", &*permit(3).await).await.unwrap();
    assert_eq!(get("orders/token/permit/0").await, b"00000000000000000003");

    for other in ["", "#secret", "secret"] {
        put("api/token", other).await;
        let error = EtcdFence::enter(&etcd, "api/token", &*writer(1).await).await.unwrap_err();
        assert!(matches!(error, Error::InvalidRecord(_)) && !error.to_string().contains("secret"), "{error}");
        assert_eq!(get("api/token").await, other.as_bytes());
    }
}
