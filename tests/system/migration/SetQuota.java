import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;

/** Sets a user's producer_byte_rate, which librdkafka cannot do: SetQuota BOOTSTRAP USER RATE. */
public class SetQuota {
  public static void main(String[] args) throws Exception {
    try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", args[0]))) {
      var user = new ClientQuotaEntity(Map.of(ClientQuotaEntity.USER, args[1]));
      var rate = new ClientQuotaAlteration.Op("producer_byte_rate", Double.valueOf(args[2]));
      admin.alterClientQuotas(List.of(new ClientQuotaAlteration(user, List.of(rate)))).all().get();
    }
  }
}
