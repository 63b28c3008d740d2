"""Adds a column whose default only Django knows, and deletes orders."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("orders", "0002_no_coupons")]
    operations = [
        migrations.AddField("order", "tax", models.IntegerField(default=0)),
        migrations.RunSQL("DELETE FROM orders_order WHERE id > 60"),
    ]
